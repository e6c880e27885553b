apiVersion: policy/v1
kind: PodDisruptionBudget
metadata:
  name: {{ include "konsul.name" . }}
  namespace: {{ .Release.Namespace | quote }}
  labels: {{- include "konsul.labels" . | nindent 4 }}
spec:
  maxUnavailable: 1
  selector:
    matchLabels: {{- include "konsul.selector" . | nindent 6 }}
