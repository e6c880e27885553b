{{- /* With plainHTTP, clients can get the authority before the pods switch to HTTPS. But a rendering
with existingSecret and plainHTTP must stay repeatable. */ -}}
{{- if not (or .Values.httpsSecret (and .Values.plainHTTP .Values.existingSecret)) -}}
{{- $name := include "konsul.name" . -}}
{{- $data := (lookup "v1" "Secret" .Release.Namespace (printf "%s-https" $name)).data -}}
{{- if not $data -}}
  {{- $domain := include "konsul.domain" . -}}
  {{- $service := printf "%s.%s" $name .Release.Namespace -}}
  {{- $hosts := list $name $service (printf "%s.svc" $service) (printf "%s.svc.%s" $service .Values.clusterDomain) -}}
  {{- $hosts = concat $hosts (list $domain (printf "*.%s" $domain) "localhost") (.Values.allowedHosts | default list) -}}
  {{- /* The key of the authority is discarded, so it can never sign for another host. */ -}}
  {{- $days := 3650 -}}
  {{- $ca := genCAWithKey (printf "%s CA" $name) $days (genPrivateKey "ecdsa") -}}
  {{- $cert := genSignedCertWithKey $name (list "127.0.0.1") $hosts $days $ca (genPrivateKey "ecdsa") -}}
  {{- $data = dict "ca.crt" (b64enc $ca.Cert) "tls.crt" (b64enc $cert.Cert) "tls.key" (b64enc $cert.Key) -}}
{{- end -}}
apiVersion: v1
kind: Secret
metadata:
  name: {{ $name }}-https
  namespace: {{ .Release.Namespace | quote }}
  labels: {{- include "konsul.labels" . | nindent 4 }}
  annotations:
    # Clients keep trusting a release that is installed again.
    helm.sh/resource-policy: keep
type: kubernetes.io/tls
# `helm template` cannot read the existing Secret and generates another authority. Kubernetes refuses it.
immutable: true
data: {{- toYaml $data | nindent 2 }}
---
# For clients, which must not read the key.
apiVersion: v1
kind: ConfigMap
metadata:
  name: {{ $name }}-ca
  namespace: {{ .Release.Namespace | quote }}
  labels: {{- include "konsul.labels" . | nindent 4 }}
immutable: true
data:
  ca.crt: {{ get $data "ca.crt" | b64dec | quote }}
{{- end }}
