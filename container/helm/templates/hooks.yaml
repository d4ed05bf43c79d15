{{- $name := include "swift-etcd.name" . }}
{{- $restoreID := include "swift-etcd.restoreID" . }}
{{- /* A new installation needs `prepare` only for a restore, or to end one that has failed and holds the automatic restore back. */}}
{{- $isPending := include "swift-etcd.restores" . | fromJson | dig "auto-restore" "" }}
{{- $before := print (empty (or $restoreID $isPending) | ternary "" "pre-install,") "pre-upgrade,pre-rollback" }}
{{- $after := "post-install,post-upgrade,post-rollback" }}
{{- $events := .Values.auth.enabled | ternary (print $before "," $after) $before }}
{{- $pods := list }}
{{- range until 9 }}{{ $pods = append $pods (printf "%s-%d" $name .) }}{{ end }}
{{- range until (int .Values.maxLearners) }}{{ $pods = append $pods (printf "%s-replica-%d" $name .) }}{{ end -}}
# These rights exist only while a hook runs.
apiVersion: v1
kind: ServiceAccount
metadata:
  {{- include "swift-etcd.hookMetadata" (list . "-hook" $events -3) | nindent 2 }}
---
apiVersion: rbac.authorization.k8s.io/v1
kind: Role
metadata:
  {{- include "swift-etcd.hookMetadata" (list . "-hook" $events -3) | nindent 2 }}
rules:
  - apiGroups: [apps]
    resources: [statefulsets, statefulsets/scale]
    resourceNames: [{{ $name }}, {{ $name }}-replica]
    verbs: [get, patch]
  - apiGroups: [""]
    resources: [pods, persistentvolumeclaims]
    verbs: [list]
  - apiGroups: [""]
    resources: [pods]
    resourceNames: {{ append $pods (print $name "-volume") | toJson }}
    verbs: [get, delete]
  - apiGroups: [""]
    resources: [persistentvolumeclaims]
    resourceNames: [data-{{ join ", data-" $pods }}]
    verbs: [get, delete]
  - apiGroups: [""]
    resources: [configmaps]
    resourceNames: [{{ $name }}-restores]
    verbs: [get, patch]
  {{- if $restoreID }}
  - apiGroups: [""]
    resources: [podtemplates]
    resourceNames: [{{ $name }}-check, {{ $name }}-restore, {{ $name }}-switch]
    verbs: [get]
  - apiGroups: [""]
    resources: [pods, persistentvolumeclaims, configmaps]
    verbs: [create]
  {{- end }}
---
apiVersion: rbac.authorization.k8s.io/v1
kind: RoleBinding
metadata:
  {{- include "swift-etcd.hookMetadata" (list . "-hook" $events -2) | nindent 2 }}
roleRef: {apiGroup: rbac.authorization.k8s.io, kind: Role, name: {{ $name }}-hook}
subjects: [{kind: ServiceAccount, name: {{ $name }}-hook, namespace: {{ .Release.Namespace | quote }}}]
---
{{- $arguments := list (printf "--members=%d" (int .Values.members)) (printf "--read-replicas=%d" (int .Values.readReplicas)) }}
{{- if $restoreID }}
{{- $labels := set (include "swift-etcd.selector" . | fromYaml) "app.kubernetes.io/component" "member" }}
{{- $claim := dict "metadata" (dict "labels" $labels) "spec" (include "swift-etcd.claim" . | fromYaml) }}
{{- $arguments = append $arguments (print "--restore=" $restoreID) }}
{{- if eq (include "swift-etcd.restoreKind" .) "recovery" }}
{{- $arguments = append $arguments (printf "--survivor=%d" (int .Values.recovery.survivor)) }}
{{- end }}
{{- $restoring := concat $arguments (list "--check-volumes" (print "--claim-template=" (toJson $claim))) }}
{{ include "swift-etcd.job" (list . "prepare" "pre-install,pre-upgrade" $restoring "-prepare") }}
---
{{ include "swift-etcd.job" (list . "prepare" "pre-rollback" (append $arguments "--rollback") "-rollback") }}
{{- else }}
{{ include "swift-etcd.job" (list . "prepare" $before $arguments "-prepare") }}
{{- end }}
{{- if .Values.auth.enabled }}
---
{{ include "swift-etcd.job" (list . "enable-auth" $after list "-enable-auth") }}
{{- end }}
