{{- $name := include "swift-etcd.name" . }}
{{- $metadata := include "swift-etcd.metadata" (list . "-recorder") }}
{{- $selector := set (include "swift-etcd.hookLabels" . | fromYaml) "app.kubernetes.io/component" "recorder" -}}
# Records that this release has had a cluster, so that pods which have lost all volumes bootstrap no empty one. A hook would make Helm wait
# for the cluster, and would not run after a timeout. A Job cannot be upgraded.
apiVersion: apps/v1
kind: Deployment
metadata:
  {{- $metadata | nindent 2 }}
spec:
  # It starts with one pod, and then scales itself to zero. Without `replicas`, upgrades and GitOps tools leave it so.
  revisionHistoryLimit: 0
  selector:
    matchLabels: {{ toJson $selector }}
  template:
    metadata: {{ merge (include "swift-etcd.hookPodMetadata" . | fromYaml) (dict "labels" $selector) | toJson }}
    spec:
      {{- include "swift-etcd.helperPod" . | nindent 6 }}
      serviceAccountName: {{ $name }}-recorder
      containers:
        - name: record-cluster
          {{- include "swift-etcd.container" . | nindent 10 }}
          command: [etcdctl, kubernetes, record-cluster, {{ $name }}]
          resources: {{ include "swift-etcd.hookResources" . }}
---
apiVersion: v1
kind: ServiceAccount
metadata:
  {{- $metadata | nindent 2 }}
---
apiVersion: rbac.authorization.k8s.io/v1
kind: Role
metadata:
  {{- $metadata | nindent 2 }}
rules:
  - {apiGroups: [apps], resources: [statefulsets], resourceNames: [{{ $name }}], verbs: [get]}
  - {apiGroups: [""], resources: [configmaps], resourceNames: [{{ $name }}-members], verbs: [get]}
  # Some clusters let only those set an object's owner who may delete it.
  - {apiGroups: [""], resources: [configmaps], resourceNames: [{{ $name }}-record], verbs: [get, create, patch, delete]}
  - {apiGroups: [apps], resources: [deployments/scale], resourceNames: [{{ $name }}-recorder], verbs: [patch]}
---
apiVersion: rbac.authorization.k8s.io/v1
kind: RoleBinding
metadata:
  {{- $metadata | nindent 2 }}
roleRef: {apiGroup: rbac.authorization.k8s.io, kind: Role, name: {{ $name }}-recorder}
subjects: [{kind: ServiceAccount, name: {{ $name }}-recorder, namespace: {{ .Release.Namespace | quote }}}]
