{{/* Another name than the members have, so that no Service selects the pods of hooks. */}}
{{- define "swift-etcd.hookLabels" -}}
app.kubernetes.io/name: etcd-hook
app.kubernetes.io/instance: {{ .Release.Name | quote }}
{{- end }}

{{- define "swift-etcd.hookPodMetadata" -}}
labels:
  {{- include "swift-etcd.hookLabels" . | nindent 2 }}
{{- with .Values.hooks.podAnnotations }}
annotations: {{ toJson . }}
{{- end }}
{{- end }}

{{/* The events of `prepare`. A new installation needs it only for a restore. */}}
{{- define "swift-etcd.prepareEvents" -}}
{{ if include "swift-etcd.restoreID" . }}pre-install,{{ end }}pre-upgrade,pre-rollback
{{- end }}

{{/* The metadata of a hook's object. Takes a list of the root, the end of the name, the events and the weight. */}}
{{- define "swift-etcd.hookMetadata" -}}
{{ include "swift-etcd.metadata" (slice . 0 2) }}
annotations:
  helm.sh/hook: {{ index . 2 }}
  helm.sh/hook-weight: "{{ index . 3 }}"
  helm.sh/hook-delete-policy: before-hook-creation,hook-succeeded
{{- end }}

{{/* A Job that runs `etcdctl kubernetes`. Takes a list of the root, the command, the events and further arguments. */}}
{{- define "swift-etcd.job" -}}
{{- $ := first . }}
{{- $command := index . 1 }}
{{- $name := include "swift-etcd.name" $ -}}
apiVersion: batch/v1
kind: Job
metadata:
  {{- include "swift-etcd.hookMetadata" (list $ (print "-" $command) (index . 2) 0) | nindent 2 }}
    helm.sh/hook-output-log-policy: hook-failed
spec:
  # The command repeats by itself what may succeed later.
  backoffLimit: 0
  template:
    metadata:
      {{- include "swift-etcd.hookPodMetadata" $ | nindent 6 }}
    spec:
      {{- include "swift-etcd.pod" $ | nindent 6 }}
      serviceAccountName: {{ $name }}-hook
      restartPolicy: Never
      containers:
        - name: {{ $command }}
          {{- include "swift-etcd.container" $ | nindent 10 }}
          command: [etcdctl, kubernetes, {{ $command }}, {{ $name }}]
          args:
            - --domain={{ include "swift-etcd.domain" $ }}
            - --step-timeout={{ $.Values.hooks.stepTimeout }}
            # A busy member needs more than the defaults to check a password.
            - --dial-timeout=10s
            - --command-timeout=15s
            - --root-password-file=/etc/etcd/root/password
            {{- if $.Values.tls.enabled }}
            - --cacert=/etc/etcd/client/ca.crt
            {{- end }}
            {{- if include "swift-etcd.clientCertificates" $ }}
            - --cert=/etc/etcd/client/tls.crt
            - --key=/etc/etcd/client/tls.key
            {{- end }}
            {{- include "swift-etcd.items" (index . 3) | indent 12 }}
          resources: {{ toJson $.Values.hooks.resources }}
          volumeMounts:
            - {name: client, mountPath: /etc/etcd/client, readOnly: true}
            - {name: root, mountPath: /etc/etcd/root, readOnly: true}
      # Optional, because `prepare` runs before Helm creates the Secrets.
      volumes:
        - {name: client, secret: {secretName: {{ $name }}-client, defaultMode: 0440, optional: true}}
        - name: root
          secret:
            secretName: {{ $.Values.auth.existingSecret | default (print $name "-root") | quote }}
            items: [{key: {{ empty $.Values.auth.existingSecret | ternary "password" $.Values.auth.existingSecretKey | quote }}, path: password}]
            defaultMode: 0440
            optional: true
{{- end }}

{{/* What the pods have in common that work on a volume. The hook names the claim of `data`, and sets the two annotations. */}}
{{- define "swift-etcd.workerEnv" -}}
env:
  - {name: MEMBER, valueFrom: {fieldRef: {fieldPath: "metadata.annotations['swift-etcd/member']"}}}
  - {name: TOKEN, valueFrom: {fieldRef: {fieldPath: "metadata.annotations['swift-etcd/token']"}}}
{{- end }}
