# Required: an image that you have built from the Containerfile.
image: ""
imagePullSecrets: []

# With false, create the Secrets RELEASE-cluster (key `secret`), RELEASE-workers (one key per group)
# and, for KEDA, RELEASE-keda (any TLS certificate) yourself. Do that if you deploy through
# `helm template`, as Argo CD does, because it would generate new secrets each time.
createSecrets: true
# Lets the platform choose the user and group of the pods, as OpenShift requires.
platformUser: false
# For a cluster whose pods have only IPv6 addresses.
ipv6: false
# The logs of servers and workers. The level is debug, info, warning or error, and the format is
# text or json. GRAMPUS_LOG_LEVEL or GRAMPUS_LOG_FORMAT in an `env` takes precedence.
log: {level: info, format: text}

# The servers' bucket.toml. Set one of the two, then run `grampus cluster storage set URL` once.
bucket:
  # A Secret with the key `bucket.toml`. Its other keys are files in /secrets/bucket.
  secret: ""
  # Or the settings themselves, such as {instance_role: true, region: eu-west-1}.
  settings: {}

servers:
  replicas: 3
  storage: 20Gi
  storageClassName: ""
  resources:
    requests: {cpu: 500m, memory: 512Mi}
  # How long a stopping server waits if the majority depends on it. With 0, it never waits.
  waitForMajoritySeconds: 86400
  # Name an existing account, or set annotations to create one, such as for IRSA or Workload
  # Identity. With mountToken, the pods can call the Kubernetes API.
  serviceAccount: {name: "", annotations: {}, mountToken: false}
  podLabels: {}
  podAnnotations: {}
  nodeSelector: {}
  tolerations: []
  affinity: {}
  priorityClassName: ""
  runtimeClassName: ""
  volumes: []
  volumeMounts: []
  # Settings, such as GRAMPUS_RETENTION: 90d. To read a value from a Secret, write
  # NAME: {valueFrom: {secretKeyRef: {name: SECRET, key: KEY}}}
  env: {}
  # Starts the pods without their servers, for `grampus cluster recover` and `restore`.
  maintenance: false

# One Deployment per group. Each can override anything in workerDefaults.
workers:
  default: {}

workerDefaults:
  image: ""
  replicas: 1
  # Above 0, KEDA scales the group between `replicas` and this number. It needs apiSecret.
  maxReplicas: 0
  drainSeconds: 3600
  # With a limit for nvidia.com/gpu, the worker offers those GPUs to tasks.
  resources:
    limits: {cpu: 2, memory: 4Gi}
  # The Deployment's strategy. By default, a group with GPUs stops a pod before it starts the next.
  strategy: {}
  serviceAccount: {name: "", annotations: {}, mountToken: false}
  podLabels: {}
  podAnnotations: {}
  nodeSelector: {}
  tolerations: []
  affinity: {}
  priorityClassName: ""
  # Some clusters, such as k3s, give GPUs only to pods with `nvidia` here.
  runtimeClassName: ""
  # Written like servers.env. Tasks get these variables too, except for GRAMPUS_*. A group's `env`
  # adds to this one.
  env: {}
  volumes: []
  volumeMounts: []
  # A Secret with the keys `token` (without a newline) and `ca.pem`, so KEDA can read the demand.
  apiSecret: ""

ingress:
  # Each host that you set gets a rule.
  hosts: {api: "", gateway: "", workbench: "", pages: ""}
  className: ""
  tlsSecret: ""
  annotations:
    nginx.ingress.kubernetes.io/backend-protocol: HTTPS
    nginx.ingress.kubernetes.io/proxy-body-size: "0"
    nginx.ingress.kubernetes.io/proxy-read-timeout: "3600"

snapshots:
  # A cron expression.
  schedule: ""
  # An existing PersistentVolumeClaim for the snapshots and their keys. Nothing deletes old ones.
  claim: ""
  # A Secret with the keys `token` (an admin's) and `ca.pem`.
  apiSecret: ""
  podLabels: {}
  podAnnotations: {}
  nodeSelector: {}
  tolerations: []
