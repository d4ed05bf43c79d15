{{- define "swift-etcd.pause" -}}
{{ kindIs "invalid" .Values.minReadySeconds | ternary 35 .Values.minReadySeconds | int }}
{{- end }}

{{/* Tells the hook which members an upgrade will restart. Comments and layout do not count. */}}
{{- define "swift-etcd.templateHash" -}}
{{ include "swift-etcd.memberPod" (list . "member" dict) | fromYaml | toJson | sha256sum | trunc 16 }}
{{- end }}

{{/* The template of a StatefulSet. Takes a list of the root, "member" or "replica", and further annotations. */}}
{{- define "swift-etcd.memberPod" -}}
{{- $ := first . }}
{{- $component := index . 1 }}
{{- $isMember := eq $component "member" }}
{{- $name := include "swift-etcd.name" $ }}
{{- $domain := include "swift-etcd.domain" $ }}
{{- $scheme := $.Values.tls.enabled | ternary "https" "http" }}
{{- $backup := and $isMember $.Values.backup.enabled | ternary $.Values.backup dict }}
{{- $hasRoot := and $isMember $.Values.auth.enabled -}}
metadata:
  labels:
    {{- include "swift-etcd.selector" $ | nindent 4 }}
    app.kubernetes.io/component: {{ $component }}
    {{- with merge (dict) $.Values.podLabels ($.Values.commonLabels | default dict) }}{{ toYaml . | nindent 4 }}{{ end }}
  {{- with merge (dict) (last .) ($.Values.podAnnotations | default dict) }}
  annotations: {{ toJson . }}
  {{- end }}
spec:
  {{- include "swift-etcd.pod" $ | nindent 2 }}
  serviceAccountName: {{ $.Values.serviceAccount.name | default $name | quote }}
  automountServiceAccountToken: false
  terminationGracePeriodSeconds: 90
  {{- with $.Values.topologySpreadConstraints }}
  topologySpreadConstraints: {{ toJson . }}
  {{- end }}
  {{- $term := dict "topologyKey" "kubernetes.io/hostname" }}
  {{- $labels := set (include "swift-etcd.selector" $ | fromYaml) "app.kubernetes.io/component" $component }}
  {{- $_ := set $term "labelSelector" (dict "matchLabels" $labels) }}
  {{- if $.Values.affinity }}
  affinity: {{ toJson $.Values.affinity }}
  {{- else }}
  affinity:
    podAntiAffinity:
      {{- if eq $.Values.antiAffinity "required" }}
      requiredDuringSchedulingIgnoredDuringExecution: [{{ toJson $term }}]
      {{- else }}
      preferredDuringSchedulingIgnoredDuringExecution: [{weight: 100, podAffinityTerm: {{ toJson $term }}}]
      {{- end }}
  {{- end }}
  {{- if $backup.remote }}
  initContainers:
    # A sidecar, which stops after the member and so copies its last file. The member names each file, and reports failures.
    - name: copy-backups
      restartPolicy: Always
      {{- include "swift-etcd.rclone" $ | nindent 6 }}
      args: [rcd, "--rc-addr=127.0.0.1:5572"]
      env:
        - {name: HOME, value: /}
        - {name: RCLONE_RC_USER, value: etcd}
        - {name: RCLONE_RC_PASS, valueFrom: {fieldRef: {fieldPath: metadata.uid}}}
        {{- include "swift-etcd.items" $backup.rclone.env | indent 8 }}
      volumeMounts:
        - {name: data, mountPath: /var/lib/etcd, readOnly: true}
        {{- include "swift-etcd.items" $backup.rclone.volumeMounts | indent 8 }}
  {{- end }}
  containers:
    - name: etcd
      {{- include "swift-etcd.container" $ | nindent 6 }}
      command: [etcd]
      args:
        - --name=$(POD_NAME)
        # A folder of its own: fsGroup makes the volume itself writable for the group.
        - --data-dir=/var/lib/etcd/data
        - --initial-cluster-token={{ $name }}.{{ $.Release.Namespace }}
        - --max-learners={{ int $.Values.maxLearners }}
        {{- if $isMember }}
        - --initial-cluster-state=auto
        {{- if $hasRoot }}
        - --initial-root-password-file=/etc/etcd/chart-root/password
        {{- end }}
        {{- with $.Values.leaderPriorities }}
        {{- $priorities := list }}
        {{- range $ordinal, $priority := . }}{{ $priorities = append $priorities (printf "%s-%d=%d" $name $ordinal (int $priority)) }}{{ end }}
        - --leader-priorities={{ join "," $priorities }}
        {{- end }}
        {{- else }}
        - --initial-cluster-state=join
        - --read-replica
        {{- end }}
        - --listen-client-urls={{ $scheme }}://0.0.0.0:2379
        - --advertise-client-urls={{ $scheme }}://$(POD_NAME).{{ $domain }}:2379
        {{- if $.Values.tls.enabled }}
        - --cert-file=/etc/etcd/server/tls.crt
        - --key-file=/etc/etcd/server/tls.key
        {{- end }}
        {{- if include "swift-etcd.clientCertificates" $ }}
        - --trusted-ca-file=/etc/etcd/server/ca.crt
        - --client-cert-auth
        {{- end }}
        - --listen-peer-urls=https://0.0.0.0:2380
        - --initial-advertise-peer-urls=https://$(POD_NAME).{{ $domain }}:2380
        - --peer-cert-file=/etc/etcd/peer/tls.crt
        - --peer-key-file=/etc/etcd/peer/tls.key
        - --peer-trusted-ca-file=/etc/etcd/peer/ca.crt
        - --peer-client-cert-auth
        # The peers' CA issues nothing else, and the reverse name of a new pod's address lags behind.
        - --peer-skip-client-san-verification
        # Probes and metrics in the clear, on a port of their own that serves no data.
        - --listen-metrics-urls=http://0.0.0.0:2381
        {{- with $backup }}
        {{- with .url }}
        - {{ include "swift-etcd.literal" (print "--backup-to=" .) }}
        - --auto-restore=$(AUTO_RESTORE)
        {{- else }}
        - --backup-to=/var/lib/etcd/backup
        {{- end }}
        - --backup-every={{ .every }}
        - --backup-keep={{ int .keep }}
        {{- if .keySecret }}
        - --backup-key-file=/etc/etcd/backup/key
        {{- end }}
        {{- with .remote }}
        - {{ include "swift-etcd.literal" (printf "--backup-command=etcdctl kubernetes copy-backup -- /var/lib/etcd/backup %%f '%s'" (replace "%" "%%" .)) }}
        {{- end }}
        {{- end }}
        {{- include "swift-etcd.items" $.Values.extraArgs | indent 8 }}
      envFrom:
        - configMapRef: {name: {{ $name }}-members}
        # The recorder creates this. If the chart rendered it, a rollback or a forced upgrade would empty it.
        - configMapRef: {name: {{ $name }}-record, optional: true}
        {{- if and $backup.url $backup.secret }}
        - secretRef: {name: {{ quote $backup.secret }}}
        {{- end }}
      env:
        - {name: POD_NAME, valueFrom: {fieldRef: {fieldPath: metadata.name}}}
        {{- if $backup.url }}
        # The hook sets this to false while a restore of the values is unfinished.
        - {name: AUTO_RESTORE, valueFrom: {configMapKeyRef: {name: {{ $name }}-restores, key: auto-restore, optional: true}}}
        {{- end }}
        {{- if $backup.remote }}
        - {name: RCLONE_RC_USER, value: etcd}
        - {name: RCLONE_RC_PASS, valueFrom: {fieldRef: {fieldPath: metadata.uid}}}
        {{- end }}
        {{- include "swift-etcd.items" $.Values.extraEnv | indent 8 }}
      ports:
        - {name: client, containerPort: 2379}
        - {name: peer, containerPort: 2380}
        - {name: metrics, containerPort: 2381}
      # /readyz would end members again and again that wait for the others, or for a large snapshot.
      startupProbe:
        httpGet: {path: /livez, port: metrics}
        periodSeconds: 5
        timeoutSeconds: 5
        failureThreshold: 120
      livenessProbe:
        httpGet: {path: /livez, port: metrics}
        periodSeconds: 10
        timeoutSeconds: 15
        failureThreshold: 8
      readinessProbe:
        httpGet: {path: /readyz, port: metrics}
        periodSeconds: 5
        timeoutSeconds: 5
        failureThreshold: 3
        {{- if semverCompare "<1.34-0" $.Capabilities.KubeVersion.Version }}
        # These versions ignore minReadySeconds for parallel pods.
        initialDelaySeconds: {{ include "swift-etcd.pause" $ }}
        {{- end }}
      {{- if semverCompare ">=1.30-0" $.Capabilities.KubeVersion.Version }}
      # The Service sends new connections to a pod for a moment after its deletion.
      lifecycle: {preStop: {sleep: {seconds: 3}}}
      {{- end }}
      resources: {{ include "swift-etcd.withoutNulls" $.Values.resources }}
      volumeMounts:
        - {name: data, mountPath: /var/lib/etcd}
        - {name: peer, mountPath: /etc/etcd/peer, readOnly: true}
        {{- if $.Values.tls.enabled }}
        - {name: server, mountPath: /etc/etcd/server, readOnly: true}
        {{- end }}
        {{- if $backup.keySecret }}
        - {name: backup-key, mountPath: /etc/etcd/backup, readOnly: true}
        {{- end }}
        {{- if $hasRoot }}
        - {name: chart-root, mountPath: /etc/etcd/chart-root, readOnly: true}
        {{- end }}
        {{- include "swift-etcd.items" $.Values.extraVolumeMounts | indent 8 }}
  volumes:
    - {name: peer, secret: {secretName: {{ $name }}-peer, defaultMode: 0440}}
    {{- if $.Values.tls.enabled }}
    - {name: server, secret: {secretName: {{ $name }}-server, defaultMode: 0440}}
    {{- end }}
    {{- with $backup.keySecret }}
    - {name: backup-key, secret: {secretName: {{ quote . }}, defaultMode: 0440}}
    {{- end }}
    {{- if $hasRoot }}{{ include "swift-etcd.rootVolume" $ | nindent 4 }}{{ end }}
    {{- include "swift-etcd.items" $.Values.extraVolumes | indent 4 }}
{{- end }}
