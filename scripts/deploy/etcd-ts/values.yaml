# docs/helm.md explains these values.

# Number of members: 1, 3 or 5. Changing it resizes the cluster (docs/helm.md#resize-the-cluster).
members: 3

# Whether a new installation may create an empty cluster. Once it has a cluster, it never creates another.
allowBootstrap: true

image:
  # Required: the repository to which you have pushed the release's image.
  repository: ""
  # Default: the chart's appVersion. A digest takes precedence.
  tag: ""
  digest: ""
  pullPolicy: IfNotPresent
  pullSecrets: []

# Name of the StatefulSet and the client Service. Default: the release name, plus "-etcd" unless it contains "etcd".
# A second cluster in the same release needs its own name. Changing the name creates a new, empty cluster.
fullnameOverride: ""
clusterDomain: cluster.local

persistence:
  # This cannot be changed by an upgrade. If most values exceed 2 kB, allow five times the quota: the database file can
  # then reach twice the quota, and a snapshot or defragmentation needs a copy. Containment (docs/maintenance.md) acts
  # only while half of the quota is still free on the volume.
  size: 8Gi
  # Default: global.storageClass, or the cluster's default class.
  storageClass: ""

# A member sizes itself from its memory limit, which must be at least 256Mi, or 384Mi with backups.
# A CPU limit would delay heartbeats.
resources:
  requests:
    cpu: 500m
    memory: 1Gi
  limits:
    memory: 1Gi

# Defragment automatically, and disarm NOSPACE when there is space again.
autoMaintenance: true
# How much history to keep, such as "1h". If empty, clients must compact.
autoCompactionRetention: ""

tls:
  # A Secret needs tls.crt, tls.key and ca.crt. Without secretName, cert-manager issues the certificate.
  client:
    enabled: false
    secretName: ""
    requireCertificate: true
  # This cannot be turned on or off after the installation.
  peer:
    enabled: false
    secretName: ""
    # Common name that a peer's certificate must have. Default with cert-manager: the name that the chart requests.
    allowedCommonName: ""
  certManager:
    # For example: { kind: ClusterIssuer, name: internal-ca }. The issuer must fill in ca.crt.
    issuerRef: {}
    duration: 2160h
    renewBefore: 720h

auth:
  enabled: false
  # The Secret that holds the password of the user root, and the password's key in it. No trailing newline.
  secretName: ""
  secretKey: password

backup:
  # s3://bucket/prefix, or a directory below /backup. If empty, there are no backups.
  to: ""
  interval: 24h
  retention: 7d
  # A ReadWriteMany claim, which is mounted at /backup.
  claimName: ""
  # A Secret with environment variables for S3, such as AWS_ACCESS_KEY_ID.
  envSecretName: ""
  # A Secret whose key backup.key holds the age key that encrypts the backups.
  encryptionSecretName: ""

monitoring:
  # The first two need the Prometheus Operator. Its selectors must match the labels.
  serviceMonitor:
    enabled: false
    interval: 30s
    labels: {}
  alerts:
    enabled: false
    labels: {}
  # A ConfigMap for Grafana's dashboard sidecar.
  dashboard:
    enabled: false
    labels:
      grafana_dashboard: "1"

# Restricts the peer port to the members, and the other ports to these lists of NetworkPolicyPeers.
networkPolicy:
  enabled: false
  clients:
    - podSelector: {}
  metrics:
    - namespaceSelector: {}

# The pod that restarts members and resizes the cluster. It shares their image, node selection and security context.
controller:
  podLabels: {}
  resources:
    requests:
      cpu: 10m
      memory: 64Mi
    limits:
      memory: 256Mi

# "required" keeps the members on different nodes. "preferred" lets them share a node if there are too few.
antiAffinity: required
nodeAffinity: {}
nodeSelector: {}
tolerations: []
priorityClassName: ""
podAnnotations: {}
podLabels: {}
serviceAccountAnnotations: {}
terminationGracePeriodSeconds: 60

# The image runs as any user. Set the IDs to null where the platform assigns them.
podSecurityContext:
  runAsNonRoot: true
  runAsUser: 1001
  runAsGroup: 1001
  fsGroup: 1001
  fsGroupChangePolicy: OnRootMismatch
  seccompProfile:
    type: RuntimeDefault

# Further flags (docs/configuration.md), such as "--quota-backend-bytes=4294967296".
extraArgs: []
extraEnv: []
extraVolumes: []
extraVolumeMounts: []

# Disaster recovery (docs/helm.md#recover-from-a-disaster). While this is enabled, only one pod runs.
recovery:
  enabled: false
  # Ordinal of the pod that becomes a one-member cluster.
  member: 0
  # A backup location or snapshot file to restore to that pod's empty volume. If empty, the pod keeps its data.
  restoreFrom: ""
  # Further flags for etcdutl snapshot restore, separated by spaces, such as "--to-revision=1234" or "--history=NAME".
  restoreFlags: ""
