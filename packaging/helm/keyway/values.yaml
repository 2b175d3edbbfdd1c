# SPDX-License-Identifier: Apache-2.0
# The manual's page start/helm.md explains these values.

# The number of members: 1, or 3 to 9. Change it with `helm upgrade`, never with `kubectl scale`.
replicas: 3

image:
  # This is a placeholder. Push Keyway's image to your registry, and name it here.
  repository: registry.example.com/keyway
  # Empty: the chart's appVersion.
  tag: ""
  pullPolicy: IfNotPresent
  # The names of Secrets.
  pullSecrets: []

# The name of the StatefulSet and the client Service. Empty: RELEASE-keyway, or RELEASE if that contains "keyway",
# or keyway-RELEASE if RELEASE starts with a digit.
fullnameOverride: ""
clusterDomain: cluster.local

# The manual's page operate/standby-site.md explains sites.
site:
  # The name of this release's region or data center.
  name: ""
  # Makes this release a standby site of another release, whose pods must be reachable by their DNS names.
  standbyOf:
    # The name of that release's StatefulSet. It must differ from this release's.
    name: ""
    # Empty: the same as here.
    namespace: ""
    clusterDomain: ""
    replicas: 3

tls:
  # generated: Helm creates two CAs and the certificates. certManager: cert-manager issues them.
  # secrets: you provide them. none: all traffic is in clear text.
  source: generated
  # With `required`, clients that log in with a password need a certificate too.
  clientCertificate: optional
  # Further names and addresses of the server certificate, for clients outside the Kubernetes cluster.
  extraDnsNames: []
  extraIpAddresses: []
  generated:
    validityDays: 3650
  certManager:
    # Each is {name: NAME, kind: Issuer or ClusterIssuer}. Empty: the chart creates a CA and an Issuer.
    clientIssuerRef: {}
    peerIssuerRef: {}
    duration: 2160h
  # Each Secret has the keys tls.crt, tls.key and ca.crt.
  secrets:
    server: ""
    peer: ""
    # A client certificate with the common name root. Empty: the chart's commands log in with the root password.
    rootClient: ""

auth:
  # Set it to false before you run `keywayctl auth disable`, or the members refuse their next start.
  enabled: true
  # The first password of the user root. Empty: a random password. Later changes of this value have no effect.
  rootPassword: ""
  # A Secret with the key root-password, in place of rootPassword.
  existingSecret: ""

# A Secret with the key cluster-token, by which members recognize each other if tls.source is none. Empty: a random token.
existingTokenSecret: ""

persistence:
  size: 8Gi
  # Empty: the default storage class.
  storageClass: ""
  # lmdb or rocksdb. It cannot change later. The manual's page operate/storage-engines.md compares them.
  engine: lmdb

# The object store of backups and restores.
s3:
  endpoint: ""
  region: ""
  # A Secret with the keys AWS_ACCESS_KEY_ID and AWS_SECRET_ACCESS_KEY. Empty: the service account's identity.
  credentialsSecret: ""

backup:
  # Either of these two enables scheduled backups: s3://BUCKET/FOLDER, or a claim that all pods can mount.
  to: ""
  existingClaim: ""
  every: 6h
  # The time between full backups. The backups in between are incremental. With 0s, every backup is full.
  fullEvery: 0s
  # The number of planned full backups to keep. Unplanned ones, as after a compaction, are kept in addition.
  keep: 28
  # Upload every change within seconds, so that any time can be restored. A full backup then follows after every or
  # fullEvery, whichever is longer.
  continuous: false
  # With continuous: how far back times stay restorable. Empty: keep times the period of the full backups, and at
  # least 7 days unless keep is below 28.
  retention: ""

# The data of a new cluster. A cluster that has data ignores these values, so run `keywayctl restore` in one of its pods.
# A new cluster waits for that command if the destination in `backup` has data that the cluster lacks.
restore:
  # One folder of backups, or a full backup and its incremental backups in order. Each is an s3:// URL, or a path
  # relative to existingClaim.
  from: []
  # With a folder: a timestamp such as 2026-12-30T14:05:00Z, or an age such as 10m. Empty: the newest state.
  time: ""
  existingClaim: ""
  # Flags of `keywayctl snapshot restore`. It bumps the revision and compacts the history, unless you add --keep-revisions.
  flags: []

# Sections of keyway.toml, which are merged into the chart's own. In a list, an entry changes the options of the chart's
# entry with the same plugin, or else adds a plugin. The entries keep your order.
config: {}
#  limits: {quota_bytes: 4GiB}
#  api: [{plugin: api-etcd, io_threads: 2}]
#  observer: [{plugin: audit-file}]

# Your own plugins, from `keywayctl plugin package`. Each entry has the plugin's id, its image, the sha256 that the command
# printed, and optionally a pullPolicy. Name the id in a section of `config`. The manual's page extend/ship-plugin.md has an example.
plugins: []

# Further containers of the members' pods. One without a securityContext gets that of the member.
initContainers: []
# From Kubernetes 1.29 on, sidecars start before the member and stop after it.
sidecars: []

# The names of Secrets. Each is mounted at /etc/keyway/secrets/NAME.
secretMounts: []
extraEnv: []
extraVolumes: []
extraVolumeMounts: []

logLevel: info
logFormat: json

# How long a terminating member keeps serving while the other members cannot form a quorum without it.
safeStopTimeoutSeconds: 86400

probes:
  startup: {periodSeconds: 2, timeoutSeconds: 5, failureThreshold: 900}
  liveness: {periodSeconds: 10, timeoutSeconds: 10, failureThreshold: 6}
  readiness: {periodSeconds: 2, timeoutSeconds: 5, failureThreshold: 3}

service:
  type: ClusterIP
  annotations: {}

serviceAccount:
  annotations: {}
  # Whether to mount the account's token in the members' pods. It is always mounted if `config` names one of its files.
  automountToken: false

podDisruptionBudget:
  enabled: true

networkPolicy:
  enabled: false
  # The `from` list of the client and metrics ports. Empty: any source. Only members reach the peer port.
  from: []
  # Further sources that may reach the peer port: the members of another site.
  peersFrom: []

# The first two need the Prometheus Operator. The dashboard is a ConfigMap for Grafana's sidecar.
monitoring:
  podMonitor: {enabled: false, interval: 30s, labels: {}}
  prometheusRule: {enabled: false, labels: {}}
  dashboard: {enabled: false, labels: {grafana_dashboard: "1"}}

# Each member derives its threads, cache and client buffer from the limits, or without limits from the node's size.
resources:
  requests: {cpu: 100m, memory: 256Mi}

# On OpenShift, set runAsUser, runAsGroup and fsGroup to null.
podSecurityContext:
  runAsNonRoot: true
  runAsUser: 65532
  runAsGroup: 65532
  fsGroup: 65532
  fsGroupChangePolicy: OnRootMismatch
  seccompProfile: {type: RuntimeDefault}
securityContext:
  allowPrivilegeEscalation: false
  readOnlyRootFilesystem: true
  capabilities: {drop: [ALL]}

# These two apply to the members, and to the job that removes members.
podAnnotations: {}
podLabels: {}
priorityClassName: ""
nodeSelector: {}
tolerations: []
topologySpreadConstraints: []
# Empty: the members prefer different nodes.
affinity: {}
