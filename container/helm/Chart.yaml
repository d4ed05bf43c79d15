apiVersion: v2
name: etcd
description: A cluster of swift-etcd that looks after its members
type: application
version: 1.0.0
appVersion: "3.7.1"
# The container that copies backups is a sidecar.
kubeVersion: ">=1.29.0-0"
keywords: [etcd, key-value, raft]
