{{- if .Release.IsUpgrade }}{{ include "konsul.checkUpgrade" . }}{{ end -}}
{{- $scheme := ternary "HTTP" "HTTPS" (empty (include "konsul.httpsSecret" .)) -}}
apiVersion: apps/v1
kind: StatefulSet
metadata:
  name: {{ include "konsul.name" . }}
  namespace: {{ .Release.Namespace | quote }}
  labels: {{- include "konsul.labels" . | nindent 4 }}
spec:
  replicas: {{ .Values.replicas }}
  serviceName: {{ include "konsul.name" . }}-nodes
  # No pod is ready before a majority runs, so the pods must start together.
  podManagementPolicy: Parallel
  updateStrategy:
    type: {{ .Values.updateStrategy.type }}
    {{- if eq .Values.updateStrategy.type "RollingUpdate" }}
    # Without a partition, Kubernetes replaces a failed pod with the old version during an update.
    # Version 1.37 then deletes that pod again and again.
    rollingUpdate:
      partition: {{ (.Values.updateStrategy.rollingUpdate).partition | default 0 }}
    {{- end }}
  # A new pod enters the Service before the next one stops.
  minReadySeconds: 5
  selector:
    matchLabels: {{- include "konsul.selector" . | nindent 6 }}
  template:
    metadata:
      labels: {{- merge (include "konsul.selector" . | fromYaml) (.Values.podLabels | default dict) (.Values.commonLabels | default dict) | toYaml | nindent 8 }}
      {{- with .Values.podAnnotations }}
      annotations: {{- toYaml . | nindent 8 }}
      {{- end }}
    spec:
      # The links of a Service named konsul would be KONSUL_PORT and other KONSUL_ variables.
      enableServiceLinks: false
      automountServiceAccountToken: false
      {{- with .Values.serviceAccountName }}
      serviceAccountName: {{ quote . }}
      {{- end }}
      # A node stops within its drain delay and 25 s.
      terminationGracePeriodSeconds: 60
      securityContext: {{- toYaml .Values.podSecurityContext | nindent 8 }}
      {{- with .Values.priorityClassName }}
      priorityClassName: {{ quote . }}
      {{- end }}
      affinity: {{- mergeOverwrite (include "konsul.affinity" . | fromYaml) (.Values.affinity | default dict) | toYaml | nindent 8 }}
      {{- with .Values.topologySpreadConstraints }}
      topologySpreadConstraints: {{- toYaml . | nindent 8 }}
      {{- end }}
      {{- with .Values.nodeSelector }}
      nodeSelector: {{- toYaml . | nindent 8 }}
      {{- end }}
      {{- with .Values.tolerations }}
      tolerations: {{- toYaml . | nindent 8 }}
      {{- end }}
      {{- with .Values.imagePullSecrets }}
      imagePullSecrets: {{- toYaml . | nindent 8 }}
      {{- end }}
      containers:
        - name: konsul
          image: "{{ .Values.image.repository }}:{{ .Values.image.tag | default .Chart.AppVersion }}"
          imagePullPolicy: {{ .Values.image.pullPolicy }}
          args: [agent, "--dns-addr={{ if .Values.dns }}0.0.0.0:8600{{ end }}"]
          workingDir: /backups
          env:
            - name: POD_NAME
              valueFrom: {fieldRef: {fieldPath: metadata.name}}
            {{- range $name, $value := mergeOverwrite (include "konsul.env" . | fromYaml) (.Values.env | default dict) }}
            - {name: {{ quote $name }}, value: {{ quote $value }}}
            {{- end }}
            {{- with .Values.extraEnv }}
            {{- toYaml . | nindent 12 }}
            {{- end }}
          {{- with .Values.backup.existingSecret }}
          envFrom:
            - secretRef: {name: {{ quote . }}}
          {{- end }}
          ports:
            - {name: api, containerPort: 8500}
            - {name: raft, containerPort: 7000}
            {{- if .Values.dns }}
            - {name: dns-tcp, containerPort: 8600}
            - {name: dns-udp, containerPort: 8600, protocol: UDP}
            {{- end }}
          # A node that rebuilds a large engine has half an hour.
          startupProbe:
            httpGet: {path: /health/live, port: api, scheme: {{ $scheme }}}
            periodSeconds: 2
            timeoutSeconds: 2
            failureThreshold: 900
          # Liveness does not depend on a leader, because a restart does not bring one back.
          livenessProbe:
            httpGet: {path: /health/live, port: api, scheme: {{ $scheme }}}
            periodSeconds: 10
            timeoutSeconds: 5
            failureThreshold: 6
          # An election is shorter than three periods, so it does not empty the Service.
          # A pod with a new volume is not ready while it copies the history.
          readinessProbe:
            httpGet: {path: /health/ready, port: api, scheme: {{ $scheme }}}
            periodSeconds: 2
            timeoutSeconds: 2
            failureThreshold: 3
          resources: {{- toYaml .Values.resources | nindent 12 }}
          terminationMessagePolicy: FallbackToLogsOnError
          securityContext: {{- toYaml .Values.securityContext | nindent 12 }}
          volumeMounts:
            - {name: data, mountPath: /data}
            - {name: scratch, mountPath: /backups}
            - {name: secret, mountPath: /secret, readOnly: true}
            {{- if not .Values.plainHTTP }}
            - {name: https, mountPath: /https, readOnly: true}
            {{- end }}
            {{- with .Values.extraVolumeMounts }}
            {{- toYaml . | nindent 12 }}
            {{- end }}
      # A node refuses a secret that all users may read. 288 is mode 0440.
      volumes:
        - {name: scratch, emptyDir: {}}
        - name: secret
          secret: {secretName: {{ include "konsul.secret" . | quote }}, defaultMode: 288}
        {{- with include "konsul.httpsSecret" . }}
        - name: https
          secret: {secretName: {{ quote . }}, defaultMode: 288}
        {{- end }}
        {{- with .Values.extraVolumes }}
        {{- toYaml . | nindent 8 }}
        {{- end }}
  # Kubernetes refuses any change of this template, so it has no label with a version.
  volumeClaimTemplates:
    - metadata:
        name: data
      spec:
        accessModes: [ReadWriteOnce]
        {{- with .Values.storage.className }}
        storageClassName: {{ quote . }}
        {{- end }}
        resources:
          requests: {storage: {{ quote .Values.storage.size }}}
