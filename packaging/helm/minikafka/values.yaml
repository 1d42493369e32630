# docs/operating/kubernetes.md has the procedures. An upgrade that changes a value marked "fixed" fails.

image:
  # Either target of the Dockerfile. No image is published, so name your own.
  repository: ""
  # The default is the chart's appVersion.
  tag: ""
  pullPolicy: IfNotPresent
  # Names of secrets.
  pullSecrets: []

# Fixed. The NAME of the cluster's Service and pods. The default is the release's name, so set it in a dependency.
fullnameOverride: ""
# A parent chart may also set `global`, and `enabled` for the dependency's `condition`. This chart reads neither.

# Fixed. `combined`: the first brokers are also the controllers. `separate`: controllers have their own pods.
layout: combined
# Fixed. The default is derived from the namespace and NAME.
clusterId: ""
# Fixed.
clusterDomain: cluster.local

# The pod NAME-N is broker N. Drain a broker before you lower the count.
brokers:
  count: 3
  # Fixed, but see "Enlarge the volumes" in the manual. An empty className selects the default storage class.
  storage: {size: 10Gi, className: ""}
  resources:
    requests: {cpu: 100m, memory: 256Mi}
  nodeSelector: {}
  tolerations: []

# In the separate layout, the pod NAME-controller-N is controller 1000 + N. The combined one uses only `count`.
controllers:
  # Fixed: the chart cannot add controllers later. With 1, losing that pod's volume loses all topics.
  count: 3
  # Fixed.
  storage: {size: 2Gi, className: ""}
  resources:
    requests: {cpu: 100m, memory: 128Mi}
  nodeSelector: {}
  tolerations: []

# Keys of docs/reference/configuration.md, for all nodes. They are stored in a ConfigMap, so put no secret here.
# Keys may be nested, as in `--set config.log.retention.hours=24`. That form wins over the same key with dots.
config:
  default.replication.factor: 3
  # Only a new cluster reads this. Later, run `minikafka configs set --all-brokers min.insync.replicas=N`.
  min.insync.replicas: 2

scaleDown:
  # Whether a lower brokers.count needs `drained`.
  # If unset, a new cluster is guarded and an installed one stays as it is.
  # guard: true
  # Confirms one drain. The refusal says what to write. `helm rollback` is never checked.
  drained: ""

# A listener for clients outside Kubernetes, with the same TLS and SASL as inside.
external:
  # NodePort or LoadBalancer for a Service per broker, PortForward for `kubectl port-forward`, or empty for none.
  type: ""
  # The host that brokers advertise, in which {id} is the broker's id. The default is the address of the pod's
  # Kubernetes node for NodePort, and localhost for PortForward.
  host: ""
  # Broker N has this port + N. Load balancers use 9094 instead.
  firstPort: 30092
  # Instead of `host`, the HOST:PORT that each broker advertises. Changing the list restarts the pods.
  addresses: []
  # For each Service, with {id} replaced.
  annotations: {}
  # The networks that may reach the load balancers, such as 192.0.2.0/24. Required without SASL or client certificates.
  sourceRanges: []

# Sets broker.rack to the pod's topology.kubernetes.io/zone, unless empty.
# `podLabel`: from the label that Kubernetes 1.35 and later copy from the node to the pod.
# `nodeList`: from the nodes that exist when Helm runs. A broker starts on a newer node only after a `helm upgrade`.
rackFrom: ""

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

# An image with a shell, which all pods run instead of their nodes. See "Work on the volumes" in the manual.
maintenanceImage: ""

# An existing account. Its token is not mounted.
serviceAccountName: ""
priorityClassName: ""
# Entries for the `volumes` and `volumeMounts` of every pod.
extraVolumes: []
extraVolumeMounts: []

podAnnotations: {}
podLabels: {}
podSecurityContext:
  runAsNonRoot: true
  runAsUser: 1000
  runAsGroup: 1000
  fsGroup: 1000
  fsGroupChangePolicy: OnRootMismatch
  seccompProfile: {type: RuntimeDefault}
