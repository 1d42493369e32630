# docs/operating/kubernetes.md has the procedures. An upgrade that changes a value marked "fixed" fails.

image:
  # Either target of the Dockerfile. No image is published, so name your own.
  repository: ""
  # The default is the chart's appVersion.
  tag: ""
  pullPolicy: IfNotPresent
  # Names of secrets.
  pullSecrets: []

# Fixed. `combined`: the first brokers are also the controllers. `separate`: controllers have their own pods.
layout: combined
# Fixed. The default is derived from the namespace and the release's name.
clusterId: ""
# Fixed.
clusterDomain: cluster.local

# The pod RELEASE-N is broker N. Drain a broker before you lower the count.
brokers:
  count: 3
  # Fixed. An empty className selects the default storage class.
  storage: {size: 10Gi, className: ""}
  resources:
    requests: {cpu: 100m, memory: 256Mi}
  nodeSelector: {}
  tolerations: []

# In the separate layout, the pod RELEASE-controller-N is controller 1000 + N. The combined one uses only `count`.
controllers:
  # Fixed.
  count: 3
  # Fixed.
  storage: {size: 2Gi, className: ""}
  resources:
    requests: {cpu: 100m, memory: 128Mi}
  nodeSelector: {}
  tolerations: []

# Keys of docs/reference/configuration.md, for all nodes. They are stored in a ConfigMap, so put no secret here.
config:
  default.replication.factor: 3
  min.insync.replicas: 2

# Whether two brokers, or two controllers, may share a Kubernetes node if need be (`preferred`) or never (`required`).
spread: preferred

shutdown:
  # How long a deleted pod keeps serving while the quorum or a partition needs it. After that it stops anyway.
  # Uninstalling can take as long.
  safeWaitSeconds: 180
  # The further time for handing over leadership and closing the logs.
  graceSeconds: 60

tls:
  # A secret with tls.crt, tls.key and ca.crt, for clients, nodes and HTTP. Whether there is one is fixed.
  secretName: ""
  # The subject of tls.crt, such as CN=kafka. Any certificate from the CA with this subject counts as a node.
  subject: ""

sasl:
  # A secret with the first `password` of the super user `admin`. Turns on SCRAM-SHA-512 and ACLs, and needs TLS.
  # Whether there is one is fixed.
  secretName: ""

metrics:
  # Adds the prometheus.io annotations to the pods.
  annotations: true
  # A secret with the bearer `token` of the HTTP routes. Required with TLS.
  secretName: ""

podAnnotations: {}
podLabels: {}
podSecurityContext:
  runAsNonRoot: true
  runAsUser: 1000
  runAsGroup: 1000
  fsGroup: 1000
  fsGroupChangePolicy: OnRootMismatch
  seccompProfile: {type: RuntimeDefault}
