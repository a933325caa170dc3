# docs/kubernetes.md explains how to install, update, scale and restore.

# Built from the Dockerfile, in a registry that your cluster can read.
image: kv:0.6.0
imagePullSecrets: []

# At least 3. Lower it only with `helm upgrade`, which first hands the data over.
nodes: 3
# Of the eventual keyspace, fixed once the cluster is founded. Choose at least four for each node that you expect.
partitions: 256

storage:
  size: 10Gi
  # Empty for the default class.
  class: ""

resources:
  requests: { cpu: 500m, memory: 1Gi }
  # A node takes three quarters of this as its memory budget.
  limits: { memory: 1Gi }

# The label of Kubernetes' nodes that names their zone, such as topology.kubernetes.io/zone. The pods then spread over
# the zones, and so do the replicas of each key. This creates a role that may read nodes.
zoneLabel: ""
nodeSelector: {}
tolerations: []

# A Secret with the keys cluster.secret, admin.password, ca.crt, tls.crt and tls.key. If this is empty, the chart
# creates one. Tools that render the chart without a cluster, such as Argo CD, need one of your own.
existingSecret: ""
clusterDomain: cluster.local
# Further names or IPv4 addresses for the certificate that the chart creates.
extraNames: []
# Clients that may do without TLS, such as `private` or 100.64.0.0/10. They still need a token.
plainHttpFrom: loopback

# Further variables of `kv node`, such as KV_LOG: debug.
env: {}

backup:
  # A PersistentVolumeClaim of your own, which outlasts the release. Without one, there are no scheduled backups.
  claim: ""
  schedule: "0 3 * * *"
  keep: 7

# Whether empty nodes wait for a backup instead of founding an empty cluster.
restore: false

monitoring:
  # Creates a PodMonitor for the Prometheus Operator, and the user prometheus for its client certificate.
  enabled: false
  # The labels by which your Prometheus selects it.
  labels: {}
  # Alert rules: --set-file monitoring.rules=deploy/monitoring/alerts.yml
  rules: ""
