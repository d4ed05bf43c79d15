{{- $name := include "swift-etcd.name" . }}
{{- $restoreID := include "swift-etcd.restoreID" . }}
{{- /* A new installation needs `prepare` only for a restore, or to end one that has failed and holds the automatic restore back. */}}
{{- $isPending := include "swift-etcd.restores" . | fromJson | dig "auto-restore" "" }}
{{- $before := print (empty (or $restoreID $isPending) | ternary "" "pre-install,") "pre-upgrade" }}
{{- $after := "post-install,post-upgrade,post-rollback" }}
{{- $events := print $before ",pre-rollback" (.Values.auth.enabled | ternary (print "," $after) "") }}
{{- $workerAccount := include "swift-etcd.workerAccount" . }}
{{- $pods := list }}
{{- range until 9 }}{{ $pods = append $pods (printf "%s-%d" $name .) }}{{ end }}
{{- range until (int .Values.maxLearners) }}{{ $pods = append $pods (printf "%s-replica-%d" $name .) }}{{ end -}}
# A hook deletes these accounts and rights at its end.
apiVersion: v1
kind: ServiceAccount
metadata:
  {{- include "swift-etcd.hookMetadata" (list . "-hook" $events -3) | nindent 2 }}
{{- if $workerAccount }}
---
# The members' own account may not exist yet. Its annotations may give access to the bucket.
apiVersion: v1
kind: ServiceAccount
metadata:
  {{- include "swift-etcd.hookMetadata" (list . "-restore" $before -3) | nindent 2 }}
    {{- with .Values.serviceAccount.annotations }}{{ toYaml . | nindent 4 }}{{ end }}
automountServiceAccountToken: false
{{- end }}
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
  - apiGroups: [batch]
    resources: [jobs]
    resourceNames: [{{ $name }}-prepare, {{ $name }}-rollback]
    verbs: [get, delete]
  - apiGroups: [rbac.authorization.k8s.io]
    resources: [rolebindings]
    resourceNames: [{{ $name }}-hook]
    verbs: [get, delete]
  # Some clusters let only those set an object's owner who may delete it.
  - apiGroups: [rbac.authorization.k8s.io]
    resources: [roles]
    resourceNames: [{{ $name }}-hook]
    verbs: [patch, delete]
  - apiGroups: [""]
    resources: [serviceaccounts]
    resourceNames: {{ list (print $name "-hook") $workerAccount | compact | toJson }}
    verbs: [patch, delete]
  {{- if $restoreID }}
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
{{- $upgrading := list }}
{{- $returning := list }}
{{- if $restoreID }}
{{- $labels := set (include "swift-etcd.selector" . | fromYaml) "app.kubernetes.io/component" "member" }}
{{- $claim := dict "metadata" (dict "labels" $labels) "spec" (include "swift-etcd.claim" . | fromYaml) }}
{{- $arguments = append $arguments (print "--restore=" $restoreID) }}
{{- if eq (include "swift-etcd.restoreKind" .) "recovery" }}
{{- $arguments = append $arguments (printf "--survivor=%d" (int .Values.recovery.survivor)) }}
{{- end }}
{{- $workers := include "swift-etcd.workers" . | fromYaml }}
{{- with $workers.Error }}{{ fail (print "the pods of the restore are not valid: " .) }}{{ end }}
{{- /* Their $(NAME) is meant for them, and not for the hook. */}}
{{- $templates := print "--pod-templates=" (toJson $workers | replace "$" "$$") }}
{{- $upgrading = list "--check-volumes" (print "--claim-template=" (toJson $claim)) $templates }}
{{- $returning = list "--rollback" }}
{{- end }}
{{ include "swift-etcd.job" (list . "prepare" $before (concat $arguments $upgrading) "-prepare") }}
---
{{ include "swift-etcd.job" (list . "prepare" "pre-rollback" (concat $arguments $returning) "-rollback") }}
{{- if .Values.auth.enabled }}
---
{{ include "swift-etcd.job" (list . "enable-auth" $after list "-enable-auth") }}
{{- end }}
