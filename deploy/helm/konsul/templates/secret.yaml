{{- if not .Values.existingSecret -}}
{{- $name := include "konsul.name" . -}}
{{- $data := (lookup "v1" "Secret" .Release.Namespace $name).data | default dict -}}
apiVersion: v1
kind: Secret
metadata:
  name: {{ $name }}
  namespace: {{ .Release.Namespace | quote }}
  labels: {{- include "konsul.labels" . | nindent 4 }}
  annotations:
    # The volumes outlive the release, and their data needs this Secret.
    helm.sh/resource-policy: keep
# `helm template` cannot read the existing Secret and generates other keys. Kubernetes refuses them.
immutable: true
data:
  admin.token: {{ get $data "admin.token" | default (randBytes 32 | b64enc) | quote }}
  {{- /* A key file has one key on each line. It ends with a newline, so that a key can be appended. */}}
  {{- range list "cluster.key" "encryption.key" }}
  {{ . }}: {{ get $data . | default (randBytes 32 | println | b64enc) | quote }}
  {{- end }}
{{- end }}
