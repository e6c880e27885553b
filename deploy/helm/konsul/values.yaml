# docs/kubernetes.md in Konsul's repository explains these values.

# For a parent chart that has this one as a dependency with `condition: konsul.enabled`.
enabled: true

# These change the names of the objects. Set them before the installation or never: under another
# name, the pods get new, empty volumes.
nameOverride: ""
fullnameOverride: ""

# 1, 3, 5 or 7. Before you lower it, remove the members: see "Scale" in docs/kubernetes.md.
replicas: 3

image:
  repository: ghcr.io/neogan74/konsul
  tag: "" # empty: the chart's appVersion
  pullPolicy: IfNotPresent
imagePullSecrets: [] # such as {name: registry}

# RollingUpdate, or OnDelete to replace each pod yourself. See "Update" in docs/kubernetes.md.
updateStrategy:
  type: RollingUpdate

# The volume of each pod. Kubernetes refuses a plain change of these values: see
# "Enlarge the volumes" in docs/kubernetes.md.
storage:
  size: 10Gi
  className: "" # empty: the default class

# A node reads its memory limit and collects garbage more often above 80 % of it. There is no CPU
# limit, because a throttled leader misses its heartbeats.
resources:
  requests: {cpu: 250m, memory: 1Gi}
  limits: {memory: 1Gi}

# A Secret of your own with cluster.key, admin.token and, for encryption, encryption.key.
# Empty: the chart generates one. Set it if you use `helm template`, Argo CD or the like.
existingSecret: ""

# Encrypts the volumes and the backups with encryption.key. Set it before the first start or never.
encryption: false

# A Secret of your own with tls.crt, tls.key and ca.crt, for HTTPS.
# Empty: the chart generates one. Set it if you use `helm template`, Argo CD or the like.
httpsSecret: ""

# Serves the API without TLS. Only for a network that encrypts the tokens itself, as a service mesh does.
plainHTTP: false

# Writes the audit log to the standard output of each pod: see "Audit log" in
# docs/kubernetes.md.
audit: true

backup:
  destination: "" # s3://bucket/prefix; empty: no scheduled backups
  existingSecret: "" # a Secret whose keys are variables, such as AWS_ACCESS_KEY_ID

# Serves Konsul's DNS on port 8600 of the client Service. It finds services only when the policy
# "dns" allows it: see "DNS" in docs/security.md.
dns: false

# The Service for clients. Before you open it to other networks, set networkPolicy.clients.
service:
  type: ClusterIP
  annotations: {}

networkPolicy:
  enabled: true
  # The peers that may reach the API and DNS. The default is every pod of the namespace.
  clients:
    - podSelector: {}

# For the Prometheus Operator. /metrics and /health then need no token.
serviceMonitor:
  enabled: false
  labels: {}

# required: each pod needs its own machine. preferred: pods may share one, as in kind or minikube.
antiAffinity: required
nodeSelector: {}
tolerations: []
affinity: {} # a list in podAntiAffinity replaces the one that antiAffinity generates
topologySpreadConstraints: []
priorityClassName: ""

commonLabels: {} # for the pods and the chart's objects
podLabels: {}
podAnnotations: {}

# Choose the user before the installation, because only that user can read the data. If the platform
# assigns the ids, as OpenShift does, set runAsUser, runAsGroup and fsGroup to null. Use --set or
# --values for that, because Helm ignores null in the values.yaml of a parent chart.
podSecurityContext:
  runAsNonRoot: true
  runAsUser: 65532
  runAsGroup: 65532
  fsGroup: 65532
  fsGroupChangePolicy: OnRootMismatch
  seccompProfile: {type: RuntimeDefault}

securityContext:
  readOnlyRootFilesystem: true
  allowPrivilegeEscalation: false
  capabilities: {drop: [ALL]}

# An existing ServiceAccount, for example one with a cloud role for the bucket.
serviceAccountName: ""

clusterDomain: cluster.local

# Further host names of the API, such as that of an Ingress.
allowedHosts: []

# Further options of docs/configuration.md, such as KONSUL_LOG_LEVEL: debug. The values are strings.
# They override the chart's variables.
env: {}

# Further entries of the pod, in the form of Kubernetes: a variable from a Secret, for example, or a
# file with the authority of the bucket.
extraEnv: []
extraVolumes: []
extraVolumeMounts: []
