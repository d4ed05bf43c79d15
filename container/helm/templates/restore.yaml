{{- /* The pods that the hook `prepare` runs for a restore or a recovery, one volume at a time. */}}
{{- if include "swift-etcd.restoreID" . }}
{{- $name := include "swift-etcd.name" . }}
{{- $events := include "swift-etcd.prepareEvents" . }}
{{- $restore := .Values.restore }}
{{- $fetches := and $restore.id (not $restore.claim) }}
{{- $hasKey := and $restore.id .Values.backup.keySecret (not $restore.snapshot) }}
{{- $url := printf "https://$(MEMBER).%s:2380" (include "swift-etcd.domain" .) }}
# The members' own account may not exist yet. Its annotations may give access to the bucket.
apiVersion: v1
kind: ServiceAccount
metadata:
  {{- include "swift-etcd.hookMetadata" (list . "-restore" $events -3) | nindent 2 }}
    {{- with .Values.serviceAccount.annotations }}{{ toYaml . | nindent 4 }}{{ end }}
automountServiceAccountToken: false
---
# Builds a cluster of one beside the old data.
apiVersion: v1
kind: PodTemplate
metadata:
  {{- include "swift-etcd.hookMetadata" (list . "-restore" $events -1) | nindent 2 }}
template:
  metadata:
    {{- include "swift-etcd.hookPodMetadata" . | nindent 4 }}
  spec:
    {{- include "swift-etcd.pod" . | nindent 4 }}
    serviceAccountName: {{ $name }}-restore
    restartPolicy: Never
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
          - {{ include "swift-etcd.literal" (empty $restore.snapshot | ternary (print "--from=/source/" $restore.folder) (print "/source/" $restore.snapshot)) }}
          {{- end }}
          {{- if or $restore.snapshot (not $restore.id) }}
          # Watches of older revisions then fail, and miss no change in silence.
          - --bump-revision=1000000000
          - --mark-compacted
          {{- end }}
          {{- with $restore.at }}
          - {{ include "swift-etcd.literal" (print "--at=" .) }}
          {{- end }}
          {{- with $restore.revision }}
          - --revision={{ int64 . }}
          {{- end }}
          {{- with $restore.history }}
          - --history={{ . }}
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
        resources: {{ toJson (.Values.resources | default dict) }}
        volumeMounts:
          - {name: data, mountPath: /var/lib/etcd}
          - {name: source, mountPath: /source, readOnly: true}
          {{- if $hasKey }}
          - {name: backup-key, mountPath: /etc/etcd/backup, readOnly: true}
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
      {{- if and $fetches .Values.backup.rclone.volumeMounts }}
      {{- include "swift-etcd.items" .Values.extraVolumes | indent 6 }}
      {{- end }}
---
# Sets the old data aside, and puts the new data in their place on the volume that has them.
apiVersion: v1
kind: PodTemplate
metadata:
  {{- include "swift-etcd.hookMetadata" (list . "-switch" $events -1) | nindent 2 }}
template:
  metadata:
    {{- include "swift-etcd.hookPodMetadata" . | nindent 4 }}
  spec:
    {{- include "swift-etcd.pod" . | nindent 4 }}
    serviceAccountName: {{ $name }}-restore
    restartPolicy: Never
    containers:
      - name: switch
        {{- include "swift-etcd.container" . | nindent 8 }}
        command: [etcdctl, kubernetes, switch-data, /var/lib/etcd/data, --restored=/var/lib/etcd/restored, --token=$(TOKEN)]
        {{- include "swift-etcd.workerEnv" . | nindent 8 }}
        resources: {{ toJson .Values.hooks.resources }}
        volumeMounts: [{name: data, mountPath: /var/lib/etcd}]
    volumes: [{name: data, emptyDir: {}}]
{{- end }}
