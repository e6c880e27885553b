{{- if .Values.networkPolicy.enabled -}}
# Egress stays open: nodes connect to the bucket and to the addresses of checks.
apiVersion: networking.k8s.io/v1
kind: NetworkPolicy
metadata:
  name: {{ include "konsul.name" . }}
  namespace: {{ .Release.Namespace | quote }}
  labels: {{- include "konsul.labels" . | nindent 4 }}
spec:
  podSelector:
    matchLabels: {{- include "konsul.selector" . | nindent 6 }}
  policyTypes: [Ingress]
  ingress:
    - from:
        - podSelector:
            matchLabels: {{- include "konsul.selector" . | nindent 14 }}
      ports: [{port: 7000}, {port: 8500}]
    {{- /* A rule with an empty list of peers would admit everyone. */}}
    {{- with .Values.networkPolicy.clients }}
    - from: {{- toYaml . | nindent 8 }}
      ports:
        - {port: 8500}
        {{- if $.Values.dns }}
        - {port: 8600}
        - {port: 8600, protocol: UDP}
        {{- end }}
    {{- end }}
{{- end }}
