{{/* The name of the application. A dependency's alias replaces the chart's name. */}}
{{- define "konsul.app" -}}
{{ .Values.nameOverride | default .Chart.Name }}
{{- end -}}

{{/* The name of the StatefulSet and of the client Service. Kubernetes appends 11 characters to it
in a label of at most 63. */}}
{{- define "konsul.name" -}}
{{- $app := include "konsul.app" . -}}
{{- $usual := ternary .Release.Name (printf "%s-%s" .Release.Name $app) (contains $app .Release.Name) -}}
{{- $name := .Values.fullnameOverride | default $usual -}}
{{- if not (regexMatch "^[a-z][-a-z0-9]{0,51}$" $name) -}}
{{- fail (printf "%s cannot name a Service and a StatefulSet: it must begin with a letter, and have at most 52 lower-case letters, digits and dashes; choose a release name that fits, or set fullnameOverride" $name) -}}
{{- end -}}
{{- $name -}}
{{- end -}}

{{/* The DNS domain of the pods. */}}
{{- define "konsul.domain" -}}
{{ include "konsul.name" . }}-nodes.{{ .Release.Namespace }}.svc.{{ .Values.clusterDomain }}
{{- end -}}

{{- define "konsul.secret" -}}
{{ .Values.existingSecret | default (include "konsul.name" .) }}
{{- end -}}

{{/* The Secret with the certificate of the API; empty without HTTPS. */}}
{{- define "konsul.httpsSecret" -}}
{{- if not .Values.plainHTTP -}}
{{ .Values.httpsSecret | default (printf "%s-https" (include "konsul.name" .)) }}
{{- else if .Values.httpsSecret -}}
{{- fail "plainHTTP and httpsSecret exclude each other: remove one of them" -}}
{{- end -}}
{{- end -}}

{{- define "konsul.selector" -}}
app.kubernetes.io/name: {{ include "konsul.app" . | quote }}
app.kubernetes.io/instance: {{ .Release.Name | quote }}
{{- end -}}

{{/* In a merge the first value wins, so the operator's labels cannot break a selector. */}}
{{- define "konsul.labels" -}}
{{- $chart := printf "%s-%s" .Chart.Name .Chart.Version | replace "+" "_" -}}
{{- $helm := dict "app.kubernetes.io/managed-by" .Release.Service "helm.sh/chart" $chart -}}
{{ merge (include "konsul.selector" . | fromYaml) $helm (.Values.commonLabels | default dict) | toYaml }}
{{- end -}}

{{/* Spreads the pods over machines and zones, as YAML. */}}
{{- define "konsul.affinity" -}}
podAntiAffinity:
  {{- if eq .Values.antiAffinity "required" }}
  requiredDuringSchedulingIgnoredDuringExecution:
    - topologyKey: kubernetes.io/hostname
      labelSelector:
        matchLabels: {{- include "konsul.selector" . | nindent 10 }}
  {{- end }}
  preferredDuringSchedulingIgnoredDuringExecution:
    {{- range list "kubernetes.io/hostname" "topology.kubernetes.io/zone" }}
    - weight: 100
      podAffinityTerm:
        topologyKey: {{ . }}
        labelSelector:
          matchLabels: {{- include "konsul.selector" $ | nindent 12 }}
    {{- end }}
{{- end -}}

{{/* The variables of a node, as YAML.

Any pod may be the last one with data, so empty pods must ask all others before they form a cluster.
KONSUL_JOIN therefore names each pod, although scaling then restarts them. The name of the headless
Service would not do, because it omits pods that still wait for a machine or a volume. */}}
{{- define "konsul.env" -}}
{{- $name := include "konsul.name" . -}}
{{- $domain := include "konsul.domain" . -}}
{{- $replicas := int .Values.replicas -}}
{{- $join := list -}}
{{- range until $replicas -}}
{{- $join = append $join (printf "%s-%d.%s:8500" $name . $domain) -}}
{{- end -}}
{{- $hosts := list (printf "%s.%s" $name .Release.Namespace) (printf "*.svc.%s" .Values.clusterDomain) -}}
KONSUL_RAFT_NODE_ID: $(POD_NAME)
KONSUL_HOST: 0.0.0.0
KONSUL_HTTP_ADVERTISE_ADDR: $(POD_NAME).{{ $domain }}:8500
KONSUL_HTTP_ALLOWED_HOSTS: {{ concat $hosts (.Values.allowedHosts | default list) | join "," | quote }}
KONSUL_RAFT_BIND_ADDR: 0.0.0.0:7000
KONSUL_RAFT_ADVERTISE_ADDR: $(POD_NAME).{{ $domain }}:7000
{{- if gt $replicas 1 }}
KONSUL_JOIN: {{ join "," $join | quote }}
{{- end }}
KONSUL_BOOTSTRAP_EXPECT: {{ quote $replicas }}
# The root of the volume belongs to root, so the node cannot give it mode 0700.
KONSUL_DATA_DIR: /data/node
KONSUL_BACKUP_DIR: /data/backups
# Kubernetes removes a pod from its Service while it sends SIGTERM, not before.
KONSUL_DRAIN_DELAY: 5s
KONSUL_TLS_CLUSTER_KEY_FILE: /secret/cluster.key
KONSUL_ACL_ENABLED: "true"
KONSUL_ACL_BOOTSTRAP_TOKEN_FILE: /secret/admin.token
# For commands in the container.
KONSUL_TOKEN_FILE: /secret/admin.token
TMPDIR: /backups
{{- if .Values.encryption }}
KONSUL_ENCRYPTION_KEY_FILE: /secret/encryption.key
{{- end }}
{{- if not .Values.plainHTTP }}
KONSUL_TLS_CERT_FILE: /https/tls.crt
KONSUL_TLS_KEY_FILE: /https/tls.key
KONSUL_HTTP_ADDR: https://$(POD_NAME).{{ $domain }}:8500
# Nodes and commands trust ca.crt in addition to the public authorities.
SSL_CERT_DIR: /https
{{- end }}
{{- if .Values.audit }}
# Kubernetes rotates the output. A file would grow until the volume is full.
KONSUL_AUDIT_FILE: "-"
{{- end }}
{{- with .Values.backup.destination }}
KONSUL_BACKUP_DESTINATION: {{ quote . }}
{{- end }}
{{- if .Values.serviceMonitor.enabled }}
KONSUL_METRICS_PUBLIC: "true"
{{- end }}
{{- end -}}
