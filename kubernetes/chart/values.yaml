---
# The defaults are a cluster for production. docs/kubernetes.md explains each part.

# For `condition: sordini.enabled` in a chart that depends on this one.
# enabled: true

image:
  # Required: the name under which you have pushed the image.
  repository: ""
  # Empty is the chart's appVersion.
  tag: ""
  pullPolicy: IfNotPresent
imagePullSecrets: []

# The first pods are brokers and controllers: 1, 3, 5 or 7. Later it can only change from 1 to 3.
voters: 3
# Further pods, which are only brokers. An upgrade gives new ones their share, and empties those that it removes.
extraBrokers: 0
# An upgrade that replaces the pods first waits until all are ready. Turn this off only to repair a pod.
waitForPods: true

# Broker settings, such as `num.partitions: 6`. They win over those of the chart, which only adds the entries that it needs to lists.
# A value can refer to a variable as ${env:NAME}: POD_NAME, POD_INDEX, or one of extraEnv. Passwords must.
config: {}

persistence:
  # Without it, a pod loses its records whenever it is replaced. Neither this nor the name can be changed later.
  enabled: true
  # Claims are called NAME-POD, and stay when the release is uninstalled.
  name: data
  # An upgrade with another size or class prints the steps that it needs.
  size: 100Gi
  # Empty is the default class.
  storageClass: ""

# The memory limit includes the page cache, which serves consumers. There is no CPU limit, because throttling stalls all threads,
# and a node that is silent for a second is fenced.
resources:
  requests:
    cpu: "1"
    memory: 2Gi
  limits:
    memory: 2Gi

tls:
  # A Secret with tls.key, tls.crt and ca.crt, as cert-manager writes it. It turns TLS on for clients and between nodes.
  secretName: ""

auth:
  # SCRAM and ACLs for clients, and a password between nodes.
  enabled: false
  # Names of Secrets. Each has `username` and `password`, and may have `acls`: lines with the flags of `sordini acls`.
  accounts: []
  # Removes the accounts and ACLs that came from these Secrets, and are no longer in them.
  prune: true
  # User names that may do everything.
  superUsers: []
  # A Secret whose `password` the nodes use. Empty makes a random one, which upgrades keep. Set it if you use `helm template`.
  nodeSecretName: ""

networkPolicy:
  enabled: false
  # Who may connect, each as the `from` of a NetworkPolicy. An empty list is nobody.
  clients:
    - podSelector: {}
  metrics: []
  external:
    - ipBlock:
        cidr: 0.0.0.0/0

# A listener for clients outside of Kubernetes, with a Service for each pod. {index} stands for the pod's number.
external:
  # NodePort, LoadBalancer, or empty for none. It needs auth.enabled or allowAnonymous.
  type: ""
  # Allows this listener without auth.enabled. Every client that reaches it may then read and change everything.
  allowAnonymous: false
  # The advertised host, such as kafka-{index}.example.com. Empty is the address of the pod's machine, or of its load balancer.
  host: ""
  # The node port of pod 0. The other pods have the next ones.
  firstNodePort: 30094
  # The networks that the load balancers admit, such as 203.0.113.0/24. Empty is all.
  loadBalancerSourceRanges: []
  annotations: {}

rack:
  # Sets broker.rack from a label of the pod's machine, and keeps the voters in different racks. It needs a ClusterRole.
  enabled: false
  label: topology.kubernetes.io/zone

tieredStorage:
  enabled: false
  # The keys after rsm.config.storage., such as `s3.bucket.name: my-bucket`.
  config: {}
  # A Secret whose keys become variables, such as AWS_ACCESS_KEY_ID and AWS_SECRET_ACCESS_KEY.
  secretName: ""

schemaRegistry:
  # At port 8081 of the bootstrap Service.
  enabled: false

console:
  # On each pod's loopback address, for `kubectl port-forward`.
  enabled: true
  # Also behind a Service. This needs auth.enabled.
  service: false
  # Further names by which browsers reach it.
  hosts: []

metrics:
  # The first two need the Prometheus Operator. The labels are those by which your Prometheus or Grafana finds the object.
  serviceMonitor:
    enabled: false
    labels: {}
  prometheusRule:
    enabled: false
    labels: {}
    # The address of your copy of the project. It goes before each alert's runbook, docs/alerts.md.
    runbookBaseUrl: ""
  dashboards:
    enabled: false
    labels:
      grafana_dashboard: "1"

# The next three cannot be changed later. NAME is the label app.kubernetes.io/name. Empty is sordini.
nameOverride: ""
# Empty is the release's name, with -NAME unless it has that word.
fullnameOverride: ""
# The Service that gives the pods their DNS names. Empty is FULLNAME-nodes.
headlessServiceName: ""
clusterDomain: cluster.local
# For all objects and pods, except the claims.
commonLabels: {}

jobs:
  # For the pods of both Jobs, for example to keep a service mesh's sidecar out.
  podAnnotations: {}
  podLabels: {}

serviceAccount:
  # Without it, all pods use an account of yours, which must exist before the installation or upgrade.
  create: true
  # Empty is FULLNAME, or `default` without `create`.
  name: ""
  annotations: {}

# Each pod needs a machine of its own.
onePodPerNode: true
nodeAffinity: {}
nodeSelector: {}
tolerations: []
priorityClassName: ""
podAnnotations: {}
podLabels: {}
podSecurityContext:
  runAsNonRoot: true
  runAsUser: 1000
  runAsGroup: 1000
  fsGroup: 1000
  # Otherwise every start changes the owner of every segment.
  fsGroupChangePolicy: OnRootMismatch
  seccompProfile:
    type: RuntimeDefault
extraEnv: []
extraVolumes: []
extraVolumeMounts: []
