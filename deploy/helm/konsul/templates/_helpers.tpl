{{/* The name of the StatefulSet and of the client Service. Kubernetes appends 11 characters to it
in a label of at most 63. */}}
{{- define "konsul.name" -}}
{{- $name := ternary .Release.Name (printf "%s-konsul" .Release.Name) (contains "konsul" .Release.Name) -}}
{{- if not (regexMatch "^[a-z][-a-z0-9]{0,51}$" $name) -}}
{{- fail (printf "%s cannot name a Service and a StatefulSet: choose a release name that begins with a letter, has no dot and has at most 45 characters" $name) -}}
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

{{- define "konsul.selector" -}}
app.kubernetes.io/name: konsul
app.kubernetes.io/instance: {{ .Release.Name | quote }}
{{- end -}}

{{- define "konsul.labels" -}}
{{ include "konsul.selector" . }}
app.kubernetes.io/managed-by: {{ .Release.Service }}
helm.sh/chart: {{ printf "%s-%s" .Chart.Name .Chart.Version | replace "+" "_" }}
{{- end -}}

{{/* The variables of a node, as YAML.

The first three pods form the cluster, and the others join it. So the pods of 3, 5 and 7 replicas
are equal, and scaling restarts none of them. */}}
{{- define "konsul.env" -}}
{{- $name := include "konsul.name" . -}}
{{- $domain := include "konsul.domain" . -}}
{{- $founders := min 3 .Values.replicas | int -}}
{{- $join := list -}}
{{- range until $founders -}}
{{- $join = append $join (printf "%s-%d.%s:8500" $name . $domain) -}}
{{- end -}}
{{- $hosts := list (printf "%s.%s" $name .Release.Namespace) (printf "*.svc.%s" .Values.clusterDomain) -}}
KONSUL_RAFT_NODE_ID: $(POD_NAME)
KONSUL_HOST: 0.0.0.0
KONSUL_HTTP_ADVERTISE_ADDR: $(POD_NAME).{{ $domain }}:8500
KONSUL_HTTP_ALLOWED_HOSTS: {{ concat $hosts .Values.allowedHosts | join "," | quote }}
KONSUL_RAFT_BIND_ADDR: 0.0.0.0:7000
KONSUL_RAFT_ADVERTISE_ADDR: $(POD_NAME).{{ $domain }}:7000
{{- if gt $founders 1 }}
KONSUL_JOIN: {{ join "," $join | quote }}
{{- end }}
KONSUL_BOOTSTRAP_EXPECT: {{ quote $founders }}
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
{{- if .Values.httpsSecret }}
KONSUL_TLS_CERT_FILE: /https/tls.crt
KONSUL_TLS_KEY_FILE: /https/tls.key
KONSUL_HTTP_ADDR: https://$(POD_NAME).{{ $domain }}:8500
# Nodes and commands trust ca.crt in addition to the public authorities.
SSL_CERT_DIR: /https
{{- end }}
{{- with .Values.backup.destination }}
KONSUL_BACKUP_DESTINATION: {{ quote . }}
{{- end }}
{{- if .Values.serviceMonitor.enabled }}
KONSUL_METRICS_PUBLIC: "true"
{{- end }}
{{- end -}}
