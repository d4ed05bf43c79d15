{{/* The name of the members' StatefulSet. The names of all other objects begin with it. */}}
{{- define "swift-etcd.name" -}}
{{ .Values.fullnameOverride | default (ternary .Release.Name (printf "%s-etcd" .Release.Name) (contains "etcd" .Release.Name)) }}
{{- end }}

{{/* The domain of the pods' host names. */}}
{{- define "swift-etcd.domain" -}}
{{ include "swift-etcd.name" . }}-peers.{{ .Release.Namespace }}.svc.{{ .Values.clusterDomain }}
{{- end }}

{{- define "swift-etcd.image" -}}
{{ .Values.image.repository }}{{ with .Values.image.digest }}@{{ . }}{{ else }}:{{ .Values.image.tag | default .Chart.AppVersion }}{{ end }}
{{- end }}

{{- define "swift-etcd.selector" -}}
app.kubernetes.io/name: etcd
app.kubernetes.io/instance: {{ .Release.Name | quote }}
{{- end }}

{{/* The metadata of an object. Takes a list of the root and the end of the name. Further labels can follow. */}}
{{- define "swift-etcd.metadata" -}}
{{- $ := first . -}}
name: {{ include "swift-etcd.name" $ }}{{ last . }}
namespace: {{ $.Release.Namespace | quote }}
labels:
  {{- include "swift-etcd.selector" $ | nindent 2 }}
  app.kubernetes.io/managed-by: {{ $.Release.Service }}
  helm.sh/chart: {{ printf "%s-%s" $.Chart.Name $.Chart.Version | replace "+" "_" }}
{{- end }}

{{/* A text as an argument or a variable of a container, in which Kubernetes would otherwise replace $(NAME). */}}
{{- define "swift-etcd.literal" -}}
{{ replace "$" "$$" . | quote }}
{{- end }}

{{/* The values that an existing StatefulSet cannot change. */}}
{{- define "swift-etcd.fixed" -}}
{{- $fixed := dict "clusterDomain" .Values.clusterDomain "maxLearners" (toString (int .Values.maxLearners)) }}
{{- $_ := set $fixed "persistence.size" .Values.persistence.size }}
{{- toJson (set $fixed "persistence.storageClass" .Values.persistence.storageClass) }}
{{- end }}

{{/* The ID of the restore or the recovery; empty if there is neither. Helm makes numbers in a file floating-point. */}}
{{- define "swift-etcd.restoreID" -}}
{{- $id := .Values.restore.id | default .Values.recovery.id }}
{{- kindIs "string" $id | ternary $id (int64 $id) }}
{{- end }}

{{- define "swift-etcd.claim" -}}
accessModes: [ReadWriteOnce]
{{- with .Values.persistence.storageClass }}
storageClassName: {{ quote . }}
{{- end }}
resources:
  requests: {storage: {{ .Values.persistence.size }}}
{{- end }}

{{/* What the specifications of all pods have in common. */}}
{{- define "swift-etcd.pod" -}}
# The variables of a Service called etcd would begin with ETCD_, as settings do.
enableServiceLinks: false
{{- range $key := list "imagePullSecrets" "nodeSelector" "tolerations" "priorityClassName" }}
{{- with get $.Values $key }}
{{ $key }}: {{ toJson . }}
{{- end }}
{{- end }}
securityContext: {{ toJson .Values.podSecurityContext }}
{{- end }}

{{- define "swift-etcd.restricted" -}}
terminationMessagePolicy: FallbackToLogsOnError
securityContext:
  allowPrivilegeEscalation: false
  readOnlyRootFilesystem: true
  capabilities: {drop: [ALL]}
{{- end }}

{{/* What all containers of our image have in common. */}}
{{- define "swift-etcd.container" -}}
image: {{ include "swift-etcd.image" . | quote }}
imagePullPolicy: {{ .Values.image.pullPolicy }}
{{ include "swift-etcd.restricted" . }}
{{- end }}

{{/* What both containers of rclone have in common. Their variables and mounts follow. */}}
{{- define "swift-etcd.rclone" -}}
image: {{ .Values.backup.rclone.image | quote }}
command: [rclone]
resources: {{ toJson .Values.backup.rclone.resources }}
{{- with .Values.backup.rclone.secret }}
envFrom: [{secretRef: {name: {{ quote . }}}}]
{{- end }}
{{ include "swift-etcd.restricted" . }}
{{- end }}

{{/* The items of a list, to continue another list. */}}
{{- define "swift-etcd.items" -}}
{{- range . }}
- {{ toJson . }}
{{- end }}
{{- end }}

{{/* The names in the certificate of the client port, as a list in JSON. Wildcards keep them the same when the cluster is scaled. */}}
{{- define "swift-etcd.serverNames" -}}
{{- $name := include "swift-etcd.name" . }}
{{- $names := list "localhost" }}
{{- range $host := list $name (print $name "-replicas") (print $name "-peers") (print "*." $name "-peers") }}
{{- $inNamespace := print $host "." $.Release.Namespace }}
{{- $names = concat $names (list $host $inNamespace (print $inNamespace ".svc") (print $inNamespace ".svc." $.Values.clusterDomain)) }}
{{- end }}
{{- concat $names .Values.tls.extraNames | toJson }}
{{- end }}

{{/* Not empty if clients must have a certificate. */}}
{{- define "swift-etcd.clientCertificates" -}}
{{ if and .Values.tls.enabled .Values.tls.requireClientCertificate }}true{{ end }}
{{- end }}
