{{- $job := printf "%s/%s" .Release.Namespace (include "swift-etcd.name" .) }}
{{- if .Values.monitoring.enabled }}
apiVersion: monitoring.coreos.com/v1
kind: ServiceMonitor
metadata:
  {{- include "swift-etcd.metadata" (list . "") | nindent 2 }}
    {{- with .Values.monitoring.labels }}{{ toYaml . | nindent 4 }}{{ end }}
spec:
  # This Service also has the pods that are not ready.
  selector:
    matchLabels:
      {{- include "swift-etcd.selector" . | nindent 6 }}
      app.kubernetes.io/component: peers
  endpoints:
    - port: metrics
      interval: {{ .Values.monitoring.interval }}
      # The alerts count the members of a job, so each release needs its own.
      relabelings: [{action: replace, targetLabel: job, replacement: {{ quote $job }}}]
---
apiVersion: monitoring.coreos.com/v1
kind: PrometheusRule
metadata:
  {{- include "swift-etcd.metadata" (list . "") | nindent 2 }}
    {{- with .Values.monitoring.labels }}{{ toYaml . | nindent 4 }}{{ end }}
spec:
  {{- $rules := .Files.Get "files/alerts.yaml" | replace "job=\"etcd\"" (printf "job=%q" $job) | fromYaml }}
  groups: {{ required "files/alerts.yaml of the chart is missing or damaged" $rules.groups | toYaml | nindent 4 }}
{{- end }}
{{- if .Values.monitoring.dashboard }}
---
apiVersion: v1
kind: ConfigMap
metadata:
  {{- include "swift-etcd.metadata" (list . "-dashboard") | nindent 2 }}
    grafana_dashboard: "1"
data:
  etcd.json: {{ .Files.Get "files/grafana.json" | toJson }}
{{- end }}
