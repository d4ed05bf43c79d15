{{/* The pods that the hook `prepare` runs for a restore or a recovery, one volume at a time. */}}
{{- define "swift-etcd.workers" }}
{{- $name := include "swift-etcd.name" . }}
{{- $kind := include "swift-etcd.restoreKind" . }}
{{- $restore := eq $kind "restore" | ternary .Values.restore dict }}
{{- $backup := .Values.backup }}
{{- $account := .Values.serviceAccount.name | default (print $name "-restore") }}
{{- $bucket := "" }}
{{- if and $restore.id (not (or $restore.claim $restore.remote)) }}{{ $bucket = $restore.url | default $backup.url }}{{ end }}
{{- $fetches := and $restore.id (not (or $restore.claim $bucket)) }}
{{- $from := print "/source/" $restore.folder }}
{{- with $bucket }}{{ $from = printf "%s/%s" (trimSuffix "/" .) $restore.folder | trimSuffix "/" }}{{ end }}
{{- $ownBackup := and $restore.id $backup.url (ne $from (trimSuffix "/" $backup.url)) }}
{{- $readsBucket := or $bucket $ownBackup }}
{{- $hasKey := and $restore.id $backup.keySecret (or $ownBackup (not $restore.snapshot)) }}
{{- $url := printf "https://$(MEMBER).%s:2380" (include "swift-etcd.domain" .) }}
# Builds a cluster of one beside the old data.
restore:
  metadata:
    {{- include "swift-etcd.hookPodMetadata" . | nindent 4 }}
  spec:
    {{- include "swift-etcd.hookPod" . | nindent 4 }}
    serviceAccountName: {{ quote $account }}
    automountServiceAccountToken: false
    {{- if $fetches }}
    initContainers:
      - name: fetch
        {{- include "swift-etcd.rclone" . | nindent 8 }}
        {{- $remote := $restore.remote | default .Values.backup.remote }}
        {{- $path := $restore.snapshot | default $restore.folder }}
        {{- if and $path (not (regexMatch "[:/]$" $remote)) }}{{ $remote = print $remote "/" }}{{ end }}
        args:
          - {{ empty $restore.snapshot | ternary "copy" "copyto" }}
          - --
          - {{ include "swift-etcd.literal" (print $remote $path) }}
          - {{ include "swift-etcd.literal" (print "/source/" $path) }}
        env:
          - {name: HOME, value: /}
          {{- include "swift-etcd.items" .Values.backup.rclone.env | indent 10 }}
        volumeMounts:
          - {name: source, mountPath: /source}
          {{- include "swift-etcd.items" .Values.backup.rclone.volumeMounts | indent 10 }}
    {{- end }}
    containers:
      - name: restore
        {{- include "swift-etcd.container" . | nindent 8 }}
        command: [etcdutl]
        args:
          {{- if not $restore.id }}
          - recover
          - --survivors=/var/lib/etcd/data
          {{- else }}
          - snapshot
          - restore
          - {{ include "swift-etcd.literal" (empty $restore.snapshot | ternary (print "--from=" $from) (print "/source/" $restore.snapshot)) }}
          {{- end }}
          {{- with $restore.at }}
          - {{ include "swift-etcd.literal" (print "--at=" .) }}
          {{- end }}
          {{- with $restore.revision }}
          - --revision={{ int64 . }}
          {{- end }}
          {{- if and $restore.id $restore.acceptCorrupt }}
          - --accept-corrupt
          {{- end }}
          {{- with $restore.history }}
          - --history={{ . }}
          {{- end }}
          {{- if $ownBackup }}
          - {{ include "swift-etcd.literal" (print "--own-backup=" $backup.url) }}
          {{- end }}
          {{- if or $ownBackup $restore.at $restore.revision $restore.history }}
          - --abandon={{ $restore.abandon | default "none" }}
          {{- else if $restore.abandon }}
          {{- fail "restore.abandon has no effect without restore.at, restore.revision, restore.history or another source than backup.url" }}
          {{- end }}
          {{- if $readsBucket }}
          {{- range .Values.extraArgs }}
          {{- if or (hasPrefix "--backup-instance-role" .) (hasPrefix "--backup-proxy" .) }}
          - {{ quote . }}
          {{- end }}
          {{- end }}
          {{- end }}
          {{- if $hasKey }}
          - --backup-key-file=/etc/etcd/backup/key
          {{- end }}
          - --data-dir=/var/lib/etcd/restored/$(TOKEN)
          - --name=$(MEMBER)
          - --initial-cluster=$(MEMBER)={{ $url }}
          - --initial-advertise-peer-urls={{ $url }}
          - --initial-cluster-token=$(TOKEN)
        {{- include "swift-etcd.workerEnv" . | nindent 8 }}
        {{- if $readsBucket }}
          {{- include "swift-etcd.items" .Values.extraEnv | indent 10 }}
        {{- with $backup.secret }}
        envFrom: [{secretRef: {name: {{ quote . }}}}]
        {{- end }}
        {{- end }}
        resources: {{ include "swift-etcd.withoutNulls" .Values.resources }}
        volumeMounts:
          - {name: data, mountPath: /var/lib/etcd}
          - {name: source, mountPath: /source, readOnly: true}
          {{- if $hasKey }}
          - {name: backup-key, mountPath: /etc/etcd/backup, readOnly: true}
          {{- end }}
          {{- if $readsBucket }}
          {{- include "swift-etcd.items" .Values.extraVolumeMounts | indent 10 }}
          {{- end }}
    volumes:
      - {name: data, emptyDir: {}}
      {{- with $restore.claim }}
      - {name: source, persistentVolumeClaim: {claimName: {{ quote . }}}}
      {{- else }}
      - {name: source, emptyDir: {}}
      {{- end }}
      {{- if $hasKey }}
      - {name: backup-key, secret: {secretName: {{ quote .Values.backup.keySecret }}, defaultMode: 0440}}
      {{- end }}
      {{- if or $readsBucket (and $fetches .Values.backup.rclone.volumeMounts) }}
      {{- include "swift-etcd.items" .Values.extraVolumes | indent 6 }}
      {{- end }}
{{- /* `check` looks for the volume's record of this restore. `switch` sets the old data aside, writes the record, and moves new data in. */}}
{{- $record := printf "--record=/var/lib/etcd/done.%s.%s" $kind (include "swift-etcd.restoreID" .) }}
{{- $switch := list "switch-data" (print "--require-auth=" .Values.auth.enabled) }}
{{- range $step, $words := dict "check" (list "check-volume") "switch" $switch }}
{{ $step }}:
  metadata:
    {{- include "swift-etcd.hookPodMetadata" $ | nindent 4 }}
  spec:
    {{- include "swift-etcd.hookPod" $ | nindent 4 }}
    serviceAccountName: {{ quote $account }}
    automountServiceAccountToken: false
    containers:
      - name: {{ $step }}
        {{- include "swift-etcd.container" $ | nindent 8 }}
        command: {{ concat (list "etcdctl" "kubernetes") $words (list "--restored=/var/lib/etcd/restored" "--token=$(TOKEN)" $record "/var/lib/etcd/data") | toJson }}
        {{- include "swift-etcd.workerEnv" $ | nindent 8 }}
        resources: {{ include "swift-etcd.hookResources" $ }}
        volumeMounts: [{name: data, mountPath: /var/lib/etcd}]
    volumes: [{name: data, emptyDir: {}}]
{{- end }}
{{- end }}
