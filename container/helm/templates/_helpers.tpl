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
  {{- with $.Values.commonLabels }}{{ toYaml . | nindent 2 }}{{ end }}
{{- end }}

{{/* A map as JSON, without the nulls that have removed defaults. Kubernetes would read a limit of null as zero. */}}
{{- define "swift-etcd.withoutNulls" -}}
{{- $kept := dict }}
{{- range $key, $value := . | default dict }}
{{- if kindIs "map" $value }}
{{- $_ := set $kept $key (include "swift-etcd.withoutNulls" $value | fromJson) }}
{{- else if not (kindIs "invalid" $value) }}
{{- $_ := set $kept $key $value }}
{{- end }}
{{- end }}
{{- toJson $kept }}
{{- end }}

{{/*
Not empty if the release has made this Secret and kept it. Takes a list of the root and the Secret. It then stays in the manifest, because
Helm 3 cannot roll back to an object that exists and that the present manifest lacks.
*/}}
{{- define "swift-etcd.isKept" -}}
{{- $annotations := dig "metadata" "annotations" dict (last .) }}
{{- if and (eq (get $annotations "meta.helm.sh/release-name") (first .).Release.Name) (eq (get $annotations "helm.sh/resource-policy") "keep") }}true{{ end }}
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

{{/* An ID as text. Helm makes numbers in a file floating-point. */}}
{{- define "swift-etcd.id" -}}
{{ kindIs "string" . | ternary . (int64 .) }}
{{- end }}

{{/* The data of the hook's ConfigMap of restores, as JSON. */}}
{{- define "swift-etcd.restores" -}}
{{ lookup "v1" "ConfigMap" .Release.Namespace (print (include "swift-etcd.name" .) "-restores") | dig "data" dict | toJson }}
{{- end }}

{{/* "restore" or "recovery"; empty if the values ask for neither. Of the two, one that is done makes way for the other. */}}
{{- define "swift-etcd.restoreKind" -}}
{{- if and .Values.restore.id .Values.recovery.id }}
{{- $record := include "swift-etcd.restores" . | fromJson }}
{{- if eq (get $record (print "recovery." (include "swift-etcd.id" .Values.recovery.id))) "done" }}restore
{{- else if eq (get $record (print "restore." (include "swift-etcd.id" .Values.restore.id))) "done" }}recovery
{{- else }}
{{- fail "restore.id and recovery.id exclude each other: clear the older one, as with --set recovery.id=,recovery.survivor=" }}
{{- end }}
{{- else if .Values.restore.id }}restore
{{- else if .Values.recovery.id }}recovery
{{- end }}
{{- end }}

{{/* The ID of the restore or the recovery; empty if there is neither. */}}
{{- define "swift-etcd.restoreID" -}}
{{ with include "swift-etcd.restoreKind" . }}{{ include "swift-etcd.id" (get $.Values .).id }}{{ end }}
{{- end }}

{{/* Not empty if the restore or the recovery of the values has run already. */}}
{{- define "swift-etcd.isRestoreDone" -}}
{{- $key := print (include "swift-etcd.restoreKind" .) "." (include "swift-etcd.restoreID" .) }}
{{- if eq (get (include "swift-etcd.restores" . | fromJson) $key) "done" }}true{{ end }}
{{- end }}

{{/*
The ID and the target of the last restore, as JSON. The StatefulSet keeps them when the values are cleared, because the hook would skip
that ID with another target, and the upgrade would report success.
*/}}
{{- define "swift-etcd.lastRestore" -}}
{{- $installed := lookup "apps/v1" "StatefulSet" .Release.Namespace (include "swift-etcd.name" .) }}
{{- $last := dig "metadata" "annotations" "swift-etcd/last-restore" "{}" $installed | fromJson }}
{{- if eq (include "swift-etcd.restoreKind" .) "restore" }}
{{- $id := include "swift-etcd.restoreID" . }}
{{- $target := "" }}
{{- with .Values.restore }}{{ $target = list .at (int64 .revision) .history .snapshot | compact | join " " }}{{ end }}
{{- if not (and (eq (get $last "id") $id) (include "swift-etcd.isRestoreDone" .)) }}
{{- $last = dict "id" $id "target" $target }}
{{- else if and $target (ne $target $last.target) }}
{{- fail (printf "restore.id=%s has run already, with another target: choose a new ID to restore again, or clear the values below restore" $id) }}
{{- end }}
{{- end }}
{{- toJson $last }}
{{- end }}

{{/* The volume with the password of root. It is optional, because a hook runs before Helm creates the Secret. */}}
{{- define "swift-etcd.rootVolume" -}}
- name: chart-root
  secret:
    secretName: {{ .Values.auth.existingSecret | default (print (include "swift-etcd.name" .) "-root") | quote }}
    items: [{key: {{ empty .Values.auth.existingSecret | ternary "password" .Values.auth.existingSecretKey | quote }}, path: password}]
    defaultMode: 0440
    optional: true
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
securityContext: {{ include "swift-etcd.withoutNulls" .Values.podSecurityContext }}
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
resources: {{ include "swift-etcd.withoutNulls" .Values.backup.rclone.resources }}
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
