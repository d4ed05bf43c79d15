# Gives each pod its host name, also before the pod is ready.
apiVersion: v1
kind: Service
metadata:
  {{- include "swift-etcd.metadata" (list . "-peers") | nindent 2 }}
    app.kubernetes.io/component: peers
spec:
  clusterIP: None
  publishNotReadyAddresses: true
  selector:
    {{- include "swift-etcd.selector" . | nindent 4 }}
  ports:
    - {name: client, port: 2379, targetPort: client}
    - {name: peer, port: 2380, targetPort: peer}
    - {name: metrics, port: 2381, targetPort: metrics}
{{- range $component, $count := dict "member" .Values.members "replica" .Values.readReplicas }}
{{- if $count }}
---
apiVersion: v1
kind: Service
metadata:
  {{- include "swift-etcd.metadata" (list $ (eq $component "member" | ternary "" "-replicas")) | nindent 2 }}
  annotations: {{ toJson $.Values.service.annotations }}
spec:
  type: {{ $.Values.service.type }}
  selector:
    {{- include "swift-etcd.selector" $ | nindent 4 }}
    app.kubernetes.io/component: {{ $component }}
  ports:
    - {name: client, port: 2379, targetPort: client}
{{- end }}
{{- end }}
{{- if .Values.networkPolicy.enabled }}
---
apiVersion: networking.k8s.io/v1
kind: NetworkPolicy
metadata:
  {{- include "swift-etcd.metadata" (list . "") | nindent 2 }}
spec:
  podSelector:
    matchLabels:
      {{- include "swift-etcd.selector" . | nindent 6 }}
  policyTypes: [Ingress]
  ingress:
    - from:
        - podSelector:
            matchLabels:
              {{- include "swift-etcd.selector" . | nindent 14 }}
      ports: [{port: peer}, {port: client}, {port: metrics}]
    - from:
        - podSelector:
            matchLabels:
              {{- include "swift-etcd.hookLabels" . | nindent 14 }}
      ports: [{port: client}, {port: metrics}]
    {{- range $port, $from := dict "client" .Values.networkPolicy.clients "metrics" .Values.networkPolicy.monitors }}
    - ports: [{port: {{ $port }}}]
      {{- with $from }}
      from: {{ toJson . }}
      {{- end }}
    {{- end }}
{{- end }}
