# The manual's page "Kubernetes" (docs/operating/kubernetes.md) explains these values with examples.

# 1 or 3.  Each node is a broker and a controller.  One node can grow to three.
replicas: 1
# The number of nodes at the installation; 0 lets Helm look it up.  To grow with `helm template` or Argo CD, set it to 1.
initialReplicas: 0
# With three nodes, the pause after each pod of an update.  It must outlast the caches of DNS.
minReadySeconds: 35

image:
  repository: odradek
  tag: "" # The default is the chart's appVersion.
  pullPolicy: IfNotPresent
  pullSecrets: [] # Names of secrets.

# The name of the service, with which all other names begin.  The default is RELEASE-odradek.
fullnameOverride: ""
# Kafka's cluster id.  The default is derived from the namespace, the name of the service and initialReplicas.
clusterId: ""
clusterDomain: cluster.local

# Settings of the nodes, with Kafka's names: {num.partitions: 6}.  ${env:NAME} refers to a variable of extraEnv.
config: {}

# The chart keeps these declarations true.  They have the format of `odradek apply` (docs/operating/apply.md).
topics: [] # [{name: orders, partitions: 6, replicas: 3, config: {retention.ms: 1d}}]
brokers: []
groups: []
client_metrics: []
teams: [] # [{name: shop, password: {env: SHOP}}] owns the names that begin with "shop."; its password is as in `users`.
users: [] # Each password is the user's key of sasl.existingSecret, whatever source the entry names.
acls: []
quotas: []

# The job that applies the declarations.
setup:
  # The job shortens a retention or removes replicas only if the declared value has changed.  With false, it then fails.
  allowDataRemoval: true
  annotations: {}
  podAnnotations: {} # In addition to those of all pods.
  podLabels: {} # Such as {sidecar.istio.io/inject: "false"}.
  resources: {requests: {cpu: 50m, memory: 64Mi}}

persistence:
  enabled: true # With false, a single node loses its data with its pod.
  size: 8Gi
  storageClass: "" # The default is the cluster's default class.

tls:
  # A secret with tls.crt, tls.key and ca.crt.  It turns on TLS for every listener, the registry and the console.
  existingSecret: ""

sasl:
  # A secret whose keys are user names, and whose values are passwords.  It turns on SCRAM for every listener.
  existingSecret: ""
  # The user as which the nodes and the chart's other pods log in.
  admin: admin
  # The chart keeps these users: [{name: shop, produce: [orders], consume: [payments], groups: [shop]}]
  users: []
  # With true, each user but the admin may do only what its lists, or other ACLs, allow.
  acls: false

# A service for each node, for clients outside of Kubernetes.
external:
  enabled: false
  # Without sasl.existingSecret or client certificates, everyone who reaches these services may do everything.
  allowWithoutLogin: false
  type: LoadBalancer # or NodePort
  # The host name or address at which clients reach each node.  For NodePort, the default is the address of its machine.
  hosts: []
  firstNodePort: 30094 # For NodePort: the port of node 0.  The other nodes have the next ports.
  annotations: {}
  loadBalancerSourceRanges: []
  tls:
    existingSecret: "" # A secret with tls.crt and tls.key for these hosts.  The default is tls.existingSecret.

# The bucket for tiered storage.
bucket:
  url: "" # s3://BUCKET/PREFIX, gs://… or az://…
  region: ""
  endpoint: ""
  # A secret with the keys "id" and "secret".  Without it, the nodes use the role of their service account.
  existingSecret: ""

# With SASL, visitors of the registry and the console log in as users of the cluster, and its ACLs apply to them.
# That needs tls.existingSecret, or `plainHttp: true` if a proxy or a service mesh encrypts the passwords.
# With a list of `users`, only these and the admin can log in, and they all have the admin's permissions.  Each name in
# these lists must be a key of sasl.existingSecret, which holds its password.
registry:
  enabled: false
  plainHttp: false
  users: []
  extraArgs: [] # Options of `odradek registry`.
  resources: {requests: {cpu: 50m, memory: 128Mi}}
console:
  enabled: false
  plainHttp: false
  users: []
  extraArgs: [] # Options of `odradek console`, such as --writable.
  resources: {requests: {cpu: 50m, memory: 128Mi}}

# Alert rules and scrape targets for the Prometheus Operator, and a pod that monitors health and consumer lag.
alerts:
  enabled: false
  labels: {} # The labels by which your Prometheus selects rules and monitors.
  resources: {requests: {cpu: 50m, memory: 64Mi}}

# With three nodes, Kubernetes evicts only one at a time.
disruptionBudget:
  enabled: true

serviceAccount:
  annotations: {}

# These values apply to the nodes.
resources: {requests: {cpu: 100m, memory: 256Mi}} # The limit on memory, or else the request, is a node's target.
extraEnv: []
extraVolumes: []
extraVolumeMounts: []
affinity: {} # The default prefers different machines and zones.
terminationGracePeriodSeconds: 60

# The labels of all objects and pods.
commonLabels: {}

# These values apply to all pods.
podAnnotations: {}
podLabels: {}
nodeSelector: {}
tolerations: []
priorityClassName: ""
podSecurityContext: # On OpenShift, the chart leaves out each id that is 1000.
  runAsUser: 1000
  runAsGroup: 1000
  fsGroup: 1000
  fsGroupChangePolicy: OnRootMismatch
  runAsNonRoot: true
  seccompProfile: {type: RuntimeDefault}
