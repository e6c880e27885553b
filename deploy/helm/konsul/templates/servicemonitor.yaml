{{- if .Values.serviceMonitor.enabled -}}
apiVersion: monitoring.coreos.com/v1
kind: ServiceMonitor
metadata:
  name: {{ include "konsul.name" . }}
  namespace: {{ .Release.Namespace | quote }}
  labels: {{- merge (include "konsul.labels" . | fromYaml) (.Values.serviceMonitor.labels | default dict) | toYaml | nindent 4 }}
spec:
  # The alerts of deploy/prometheus.rules.yml expect the job "konsul".
  jobLabel: konsul/job
  # Only the headless Service, so that each pod is scraped once.
  selector:
    matchLabels: {{- include "konsul.selector" . | nindent 6 }}
      konsul/job: konsul
  endpoints:
    - port: api
      {{- with include "konsul.httpsSecret" . }}
      scheme: https
      tlsConfig:
        serverName: {{ include "konsul.name" $ }}-0.{{ include "konsul.domain" $ }}
        ca: {secret: {name: {{ quote . }}, key: ca.crt}}
      {{- end }}
{{- end }}
