# For clients: it leads to the ready pods.
apiVersion: v1
kind: Service
metadata:
  name: {{ include "konsul.name" . }}
  namespace: {{ .Release.Namespace | quote }}
  labels: {{- include "konsul.labels" . | nindent 4 }}
  {{- with .Values.service.annotations }}
  annotations: {{- toYaml . | nindent 4 }}
  {{- end }}
spec:
  type: {{ .Values.service.type }}
  selector: {{- include "konsul.selector" . | nindent 4 }}
  ports:
    - {name: api, port: 8500, targetPort: api}
    {{- if .Values.dns }}
    - {name: dns-tcp, port: 8600, targetPort: dns-tcp}
    - {name: dns-udp, port: 8600, targetPort: dns-udp, protocol: UDP}
    {{- end }}
---
# For nodes: it gives each pod a stable name.
apiVersion: v1
kind: Service
metadata:
  name: {{ include "konsul.name" . }}-nodes
  namespace: {{ .Release.Namespace | quote }}
  labels: {{- include "konsul.labels" . | nindent 4 }}
    konsul/job: konsul # for the ServiceMonitor
spec:
  clusterIP: None
  # Pods become ready only after they have found each other.
  publishNotReadyAddresses: true
  selector: {{- include "konsul.selector" . | nindent 4 }}
  ports:
    - {name: api, port: 8500, targetPort: api}
    - {name: raft, port: 7000, targetPort: raft}
