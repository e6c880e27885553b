# docs/guides/kubernetes.md in Konsul's repository explains these values.

# 1, 3, 5 or 7. Before you lower it, remove the members: see "Scale" in docs/guides/kubernetes.md.
replicas: 3

image:
  repository: ghcr.io/neogan74/konsul
  tag: "" # empty: the chart's appVersion
  pullSecrets: [] # names of Secrets

# The volume of each pod. Kubernetes refuses a change of these values after the installation.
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

# A Secret with tls.crt, tls.key and ca.crt. The API then speaks HTTPS only.
httpsSecret: ""

backup:
  destination: "" # s3://bucket/prefix; empty: no scheduled backups
  existingSecret: "" # a Secret whose keys are variables, such as AWS_ACCESS_KEY_ID

# Serves Konsul's DNS on port 8600 of the client Service. It finds services only when the policy
# "dns" allows it: see "DNS" in docs/reference/security.md.
dns: false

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

# An existing ServiceAccount, for example one with a cloud role for the bucket.
serviceAccountName: ""

clusterDomain: cluster.local

# Further host names of the API, such as that of an Ingress.
allowedHosts: []

# Further options of docs/reference/configuration.md, such as KONSUL_LOG_LEVEL: debug. The values are strings.
# They override the chart's variables.
env: {}
