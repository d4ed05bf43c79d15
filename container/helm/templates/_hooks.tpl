{{/* Another name than the members have, so that no Service selects the pods of hooks. */}}
{{- define "swift-etcd.hookLabels" -}}
app.kubernetes.io/name: etcd-hook
app.kubernetes.io/instance: {{ .Release.Name | quote }}
{{- end }}

{{- define "swift-etcd.hookPodMetadata" -}}
labels:
  {{- include "swift-etcd.hookLabels" . | nindent 2 }}
  {{- with merge (dict) (.Values.hooks.podLabels | default dict) (.Values.commonLabels | default dict) }}{{ toYaml . | nindent 2 }}{{ end }}
{{- with .Values.hooks.podAnnotations }}
annotations: {{ toJson . }}
{{- end }}
{{- end }}

{{/* The pod of a restore decides the zone of a new volume. But the members' anti-affinity could leave no node for a hook. */}}
{{- define "swift-etcd.helperPod" -}}
{{ include "swift-etcd.pod" . }}
{{- with .Values.affinity.nodeAffinity }}
affinity: {nodeAffinity: {{ toJson . }}}
{{- end }}
{{- end }}

{{- define "swift-etcd.hookPod" -}}
{{ include "swift-etcd.helperPod" . }}
restartPolicy: Never
{{- end }}

{{/* A default for the limit in values.yaml could be below a request of the user's. */}}
{{- define "swift-etcd.hookResources" -}}
{{- $resources := include "swift-etcd.withoutNulls" .Values.hooks.resources | fromJson }}
{{- if and (not (hasKey $resources "limits")) (eq (dig "requests" "memory" "" $resources | toString) "64Mi") }}
{{- $_ := set $resources "limits" (dict "memory" "256Mi") }}
{{- end }}
{{- toJson $resources }}
{{- end }}

{{/* The metadata of a hook's object. Takes a list of the root, the end of the name, the events and the weight. */}}
{{- define "swift-etcd.hookMetadata" -}}
{{ include "swift-etcd.metadata" (slice . 0 2) }}
annotations:
  helm.sh/hook: {{ index . 2 }}
  helm.sh/hook-weight: "{{ index . 3 }}"
  {{- /* Helm applies hook-succeeded to earlier objects when it stops waiting for the Job, which still needs them. */}}
  helm.sh/hook-delete-policy: before-hook-creation{{ if eq (index . 3) 0 }},hook-succeeded{{ end }}
{{- end }}

{{/* Not empty if the pods of a restore need an account from the chart. */}}
{{- define "swift-etcd.workerAccount" -}}
{{ if and (include "swift-etcd.restoreID" .) (not .Values.serviceAccount.name) }}{{ include "swift-etcd.name" . }}-restore{{ end }}
{{- end }}

{{/* A Job that runs `etcdctl kubernetes`. Takes a list of the root, the command, the events, further arguments and the end of the name. */}}
{{- define "swift-etcd.job" -}}
{{- $ := first . }}
{{- $command := index . 1 }}
{{- $precedesUpgrade := contains "pre-upgrade" (index . 2) }}
{{- $name := include "swift-etcd.name" $ -}}
apiVersion: batch/v1
kind: Job
metadata:
  {{- include "swift-etcd.hookMetadata" (list $ (index . 4) (index . 2) 0) | nindent 2 }}
    helm.sh/hook-output-log-policy: hook-failed
spec:
  # The command repeats by itself what may succeed later. Only one that a signal has ended gets another pod.
  backoffLimit: 3
  podFailurePolicy:
    rules:
      - {action: FailJob, onExitCodes: {containerName: {{ $command }}, operator: NotIn, values: [2, 137, 143]}}
  template:
    metadata:
      {{- include "swift-etcd.hookPodMetadata" $ | nindent 6 }}
    spec:
      {{- include "swift-etcd.hookPod" $ | nindent 6 }}
      serviceAccountName: {{ $name }}-hook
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
          env:
            - {name: HOOK_JOB, value: {{ $name }}{{ index . 4 }}}
            - {name: HOOK_POD, valueFrom: {fieldRef: {fieldPath: metadata.name}}}
            - {name: HOOK_ACCOUNTS, value: {{ $name }}-hook {{ if $precedesUpgrade }}{{ include "swift-etcd.workerAccount" $ }}{{ end }}}
            {{- /* A rollback takes no values, and Helm leaves a refused one pending. */}}
            {{- if and $precedesUpgrade (not $.Values.allowQuorumLoss) }}
            - {name: HOOK_TEMPLATE, value: {{ include "swift-etcd.templateHash" $ | quote }}}
            {{- end }}
          resources: {{ include "swift-etcd.hookResources" $ }}
          volumeMounts:
            - {name: client, mountPath: /etc/etcd/client, readOnly: true}
            - {name: chart-root, mountPath: /etc/etcd/root, readOnly: true}
      # Optional, because `prepare` runs before Helm creates the Secrets.
      volumes:
        - {name: client, secret: {secretName: {{ $name }}-client, defaultMode: 0440, optional: true}}
        {{- include "swift-etcd.rootVolume" $ | nindent 8 }}
{{- end }}

{{/* What the pods have in common that work on a volume. The hook names the claim of `data`, and sets the two annotations. */}}
{{- define "swift-etcd.workerEnv" -}}
env:
  - {name: MEMBER, valueFrom: {fieldRef: {fieldPath: "metadata.annotations['swift-etcd/member']"}}}
  - {name: TOKEN, valueFrom: {fieldRef: {fieldPath: "metadata.annotations['swift-etcd/token']"}}}
{{- end }}
