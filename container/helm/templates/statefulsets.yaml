{{- $name := include "swift-etcd.name" . }}
{{- $domain := include "swift-etcd.domain" . }}
# Each start of a container reads this. The pods' templates lack the list, so that scaling restarts none of them.
apiVersion: v1
kind: ConfigMap
metadata:
  {{- include "swift-etcd.metadata" (list . "-members") | nindent 2 }}
data:
  {{- $members := list }}
  {{- range until (int .Values.members) }}
  {{- $members = append $members (printf "%s-%d=https://%s-%d.%s:2380" $name . $name . $domain) }}
  {{- end }}
  ETCD_INITIAL_CLUSTER: {{ join "," $members | quote }}
  # For pods with backup.url, also while they are being replaced by others.
  AUTO_RESTORE: "true"
  {{- with .Values.recoverWithout }}
  ETCD_RECOVER_WITHOUT: {{ quote . }}
  {{- end }}
{{- if not .Values.serviceAccount.name }}
---
apiVersion: v1
kind: ServiceAccount
metadata:
  {{- include "swift-etcd.metadata" (list . "") | nindent 2 }}
  annotations: {{ toJson .Values.serviceAccount.annotations }}
automountServiceAccountToken: false
{{- end }}
---
apiVersion: policy/v1
kind: PodDisruptionBudget
metadata:
  {{- include "swift-etcd.metadata" (list . "") | nindent 2 }}
spec:
  maxUnavailable: 1
  selector:
    matchLabels:
      {{- include "swift-etcd.selector" . | nindent 6 }}
      app.kubernetes.io/component: member
{{- range $component, $count := dict "member" .Values.members "replica" .Values.readReplicas }}
{{- $isMember := eq $component "member" }}
{{- if $count }}
---
apiVersion: apps/v1
kind: StatefulSet
metadata:
  {{- include "swift-etcd.metadata" (list $ (ternary "" "-replica" $isMember)) | nindent 2 }}
  annotations:
    swift-etcd/fixed: {{ include "swift-etcd.fixed" $ | quote }}
    swift-etcd/last-restore: {{ include "swift-etcd.lastRestore" $ | quote }}
spec:
  serviceName: {{ $name }}-peers
  replicas: {{ int $count }}
  # No pod is ready before it has heard the others.
  podManagementPolicy: Parallel
  # A new pod reaches the others at once, but they reach it only when DNS has forgotten its old address.
  minReadySeconds: {{ include "swift-etcd.pause" $ }}
  selector:
    matchLabels:
      {{- include "swift-etcd.selector" $ | nindent 6 }}
      app.kubernetes.io/component: {{ $component }}
  template:
    {{- $hash := dict "swift-etcd/template" (include "swift-etcd.templateHash" $) }}
    {{- include "swift-etcd.memberPod" (list $ $component ($isMember | ternary $hash dict)) | nindent 4 }}
  volumeClaimTemplates:
    - metadata: {name: data}
      spec:
        {{- include "swift-etcd.claim" $ | nindent 8 }}
{{- end }}
{{- end }}
