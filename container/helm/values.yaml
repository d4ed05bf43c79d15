# Documentation/Operations/Helm.md shows how to use these values. values.schema.json refuses all others.

# The number of voters, from 1 to 9. Three bear the loss of one, and five the loss of two.
members: 3
# The number of learners that serve clients through the Service NAME-replicas. It must be below maxLearners. Clients must
# name that Service, because their endpoint sync skips learners.
readReplicas: 0
# The --leader-priority of each member, by its ordinal, such as [2, 2, 0], which keeps leadership away from NAME-2.
# Members beyond the list have 1.
leaderPriorities: []
# The pause after each pod of a rolling restart. It must be longer than the cluster's DNS keeps a pod's old address.
minReadySeconds: 35
# Lets an upgrade restart a pod that the quorum needs while another one is down. Set it for one upgrade.
allowQuorumLoss: false

image:
  repository: localhost/swift-etcd
  # Empty for the chart's appVersion.
  tag: ""
  # Such as sha256:…; replaces the tag.
  digest: ""
  pullPolicy: IfNotPresent
# Such as [{name: registry}].
imagePullSecrets: []

# Further flags of etcd, such as [--quota-backend-bytes=4294967296].
extraArgs: []
# Further variables, volumes and mounts of etcd's container, as in a pod's specification.
extraEnv: []
extraVolumes: []
extraVolumeMounts: []

# NAME, with which the names of all objects begin. Empty for the release's name, followed by "-etcd" unless it contains "etcd".
fullnameOverride: ""
# These three, and the name, cannot change after the installation.
clusterDomain: cluster.local
# All members must have the same --max-learners.
maxLearners: 11
persistence:
  size: 8Gi
  # Empty for the default class.
  storageClass: ""

tls:
  # TLS at the client port. The peer port always has TLS, and always requires a certificate.
  enabled: true
  requireClientCertificate: true
  # Who writes the Secrets NAME-server, NAME-peer and NAME-client: "chart", "cert-manager", or you ("secrets").
  source: chart
  # Further names and addresses in the certificate of the client port, as for a load balancer.
  extraNames: []
  extraAddresses: []
  # Users of etcd that get a client certificate, each in the Secret NAME-user-USER.
  users: []
  certManager:
    # Two different issuers, such as {kind: ClusterIssuer, name: clients}. For an empty one, cert-manager makes a CA.
    clientIssuer: {}
    peerIssuer: {}

auth:
  # Adds the user root and enables authentication. Setting this back to false does not disable it.
  enabled: false
  # Empty for a random password, which the Secret NAME-root keeps.
  rootPassword: ""
  # A Secret of yours with the password, and its key there.
  existingSecret: ""
  existingSecretKey: password

backup:
  enabled: false
  # The bucket, such as s3://bucket/etcd. A release that has lost all volumes restores itself from it.
  url: ""
  # A Secret with variables for the bucket, such as AWS_ACCESS_KEY_ID and AWS_ENDPOINT_URL.
  secret: ""
  # In place of url, for other storage than S3: where a sidecar copies the files, in rclone's notation, such as "azure:container/etcd".
  # Without both, the backups stay on the members' volumes.
  remote: ""
  # The time between full snapshots, in h, m or s, and how many of them each member keeps.
  every: 24h
  keep: 2
  # A Secret whose key "key" encrypts the backups.
  keySecret: ""
  # The container that copies the files to the remote, and back for a restore.
  rclone:
    image: docker.io/rclone/rclone:1.73.3
    # A Secret with variables for rclone, such as RCLONE_CONFIG_S3_TYPE, and further variables.
    secret: ""
    env: []
    # Mounts of extraVolumes.
    volumeMounts: []
    resources:
      requests: {cpu: 10m, memory: 64Mi}

# Replaces the cluster with a backup, once for each ID. It is refused while a quorum answers.
restore:
  id: ""
  # Where the files are, if not at backup.url or backup.remote: in a bucket, at a remote, or on a PersistentVolumeClaim.
  url: ""
  remote: ""
  claim: ""
  # The folder of the backup there, or else a file of `etcdctl snapshot save`.
  folder: ""
  snapshot: ""
  # The flags of `etcdutl snapshot restore --from` with these names. Without them, the newest state is restored.
  at: ""
  revision: 0
  history: ""
  # The newest history whose writes the restore may give up. A refusal names it.
  abandon: ""
  # Whether to restore from the snapshot of a member that has found its data corrupt. Values can then be wrong.
  acceptCorrupt: false

# Replaces a cluster that has lost its majority with the data of one member, once for each ID. It is refused while a quorum answers.
recovery:
  id: ""
  # The ordinal of that member's pod.
  survivor: null
# If a voter is lost for good: the ID that a waiting member names with --recover-without.
recoverWithout: ""

monitoring:
  # A ServiceMonitor and a PrometheusRule with the alerts, which need Prometheus' operator. The job is called NAMESPACE/NAME.
  enabled: false
  # The labels by which your Prometheus selects them.
  labels: {}
  interval: 15s
  # A ConfigMap with the dashboard and the label grafana_dashboard, for Grafana's sidecar.
  dashboard: false

service:
  type: ClusterIP
  annotations: {}

networkPolicy:
  # Opens the peer port only to the members.
  enabled: true
  # Who may reach the client port and the metrics, as in the `from` of a NetworkPolicy. Empty for everybody.
  clients: []
  monitors: []

serviceAccount:
  # An account of yours for the members and for the pods of a restore, in place of NAME and NAME-restore.
  name: ""
  annotations: {}

resources:
  requests: {cpu: 200m, memory: 256Mi}
  limits: {memory: 2Gi}
podSecurityContext:
  runAsNonRoot: true
  runAsUser: 65532
  runAsGroup: 65532
  fsGroup: 65532
  fsGroupChangePolicy: OnRootMismatch
  seccompProfile: {type: RuntimeDefault}
# Whether members run on different nodes: "preferred", so that one node is enough for a trial, or "required".
# `affinity` replaces it. Its nodeAffinity also holds for hooks.
antiAffinity: preferred
affinity: {}
nodeSelector: {}
tolerations: []
topologySpreadConstraints: []
priorityClassName: ""
# For the members and read replicas.
podLabels: {}
podAnnotations: {}
# For all objects and all pods.
commonLabels: {}

hooks:
  # How long a hook waits for one step. Helm's own --timeout is five minutes for the whole hook.
  stepTimeout: 4m
  # For the pods of hooks, of restores and of NAME-recorder, such as {sidecar.istio.io/inject: "false"}.
  podLabels: {}
  podAnnotations: {}
  # With this request and without `limits`, the limit of memory is 256Mi.
  resources:
    requests: {cpu: 50m, memory: 64Mi}
