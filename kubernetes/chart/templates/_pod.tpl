{{/* The pod of a node. */}}
{{- define "sordini.nodePod" -}}
metadata:
  labels:
    {{- $labels := include "sordini.selectorLabels" . | fromYaml }}
    {{- merge $labels .Values.podLabels (default dict .Values.commonLabels) | toYaml | nindent 4 }}
  annotations:
    checksum/config: {{ print (include "sordini.serverProperties" .) (.Files.Get "scripts/configure-pod") | sha256sum }}
    {{- if not .Values.metrics.serviceMonitor.enabled }}
    prometheus.io/scrape: "true"
    prometheus.io/port: "9404"
    prometheus.io/path: /metrics
    {{- end }}
    {{- with .Values.podAnnotations }}
    {{- toYaml . | nindent 4 }}
    {{- end }}
spec:
  {{- include "sordini.pod" . | nindent 2 }}
  serviceAccountName: {{ include "sordini.serviceAccount" . }}
  # Only the init container gets a token.
  automountServiceAccountToken: false
  # A broker waits up to 300 seconds for others to take over its partitions, and then syncs its logs.
  terminationGracePeriodSeconds: 360
  affinity:
    {{- with .Values.nodeAffinity }}
    nodeAffinity: {{- toYaml . | nindent 6 }}
    {{- end }}
    podAntiAffinity:
      {{- if .Values.onePodPerNode }}
      requiredDuringSchedulingIgnoredDuringExecution:
        - topologyKey: kubernetes.io/hostname
          labelSelector:
            matchLabels: {{- include "sordini.selectorLabels" . | nindent 14 }}
      {{- else }} {}
      {{- end }}
  topologySpreadConstraints:
    - topologyKey: {{ .Values.rack.label }}
      maxSkew: 1
      whenUnsatisfiable: ScheduleAnyway
      labelSelector:
        matchLabels: {{- include "sordini.selectorLabels" . | nindent 10 }}
    {{- if .Values.rack.enabled }}
    - topologyKey: {{ .Values.rack.label }}
      maxSkew: 1
      whenUnsatisfiable: DoNotSchedule
      labelSelector:
        matchLabels: {{- include "sordini.selectorLabels" . | nindent 10 }}
        matchExpressions:
          - key: apps.kubernetes.io/pod-index
            operator: In
            values: {{ until (int .Values.voters) | toStrings | toJson }}
    {{- end }}
  initContainers:
    - name: configure
      {{- include "sordini.container" . | nindent 6 }}
      command: [bash, /etc/sordini/configure-pod]
      env:
        {{- include "sordini.podEnv" . | nindent 8 }}
        - {name: POD_NAMESPACE, valueFrom: {fieldRef: {fieldPath: metadata.namespace}}}
        - {name: NODE_NAME, valueFrom: {fieldRef: {fieldPath: spec.nodeName}}}
        - {name: NODE_ADDRESS, valueFrom: {fieldRef: {fieldPath: status.hostIP}}}
        - {name: DOMAIN, value: {{ include "sordini.domain" . }}}
        - {name: VOTERS, value: {{ quote .Values.voters }}}
        - {name: LISTENER, value: {{ include "sordini.protocol" . }}}
        {{- if .Values.external.type }}
        - {name: EXTERNAL_TYPE, value: {{ .Values.external.type }}}
        - {name: EXTERNAL_HOST, value: {{ quote .Values.external.host }}}
        - {name: FIRST_NODE_PORT, value: {{ quote .Values.external.firstNodePort }}}
        {{- end }}
        {{- if .Values.rack.enabled }}
        - {name: RACK_LABEL, value: {{ quote .Values.rack.label }}}
        {{- end }}
      resources: {{- toYaml .Values.resources | nindent 8 }}
      terminationMessagePolicy: FallbackToLogsOnError
      volumeMounts:
        - {name: config, mountPath: /etc/sordini}
        - {name: pod-config, mountPath: /mnt/shared/config}
        {{- if include "sordini.readsApi" . }}
        - {name: token, mountPath: /var/run/secrets/kubernetes.io/serviceaccount}
        {{- end }}
  containers:
    - name: sordini
      {{- include "sordini.container" . | nindent 6 }}
      env:
        {{- include "sordini.podEnv" . | nindent 8 }}
        {{- include "sordini.clientEnv" . | nindent 8 }}
        # The image's default is the same for all clusters. Without an id, new nodes agree on a random one.
        - {name: CLUSTER_ID, value: ""}
        {{- with .Values.extraEnv }}
        {{- toYaml . | nindent 8 }}
        {{- end }}
      {{- with and .Values.tieredStorage.enabled .Values.tieredStorage.secretName }}
      envFrom:
        - secretRef: {name: {{ . }}}
      {{- end }}
      ports:
        - {name: kafka, containerPort: 9092}
        - {name: controller, containerPort: 9093}
        - {name: metrics, containerPort: 9404}
        {{- if .Values.external.type }}
        - {name: external, containerPort: 9094}
        {{- end }}
        {{- if .Values.schemaRegistry.enabled }}
        - {name: registry, containerPort: 8081}
        {{- end }}
        {{- if .Values.console.service }}
        - {name: console, containerPort: 9480}
        {{- end }}
      # Until this passes the pod is not ready, so neither an update nor a drain takes the next one.
      startupProbe:
        httpGet: {path: /health/rollout, port: metrics}
        periodSeconds: 2
        timeoutSeconds: 10
        # A day, because an empty volume can take hours to fill. Then the container is restarted and goes on copying.
        failureThreshold: 43200
      livenessProbe:
        httpGet: {path: /health/live, port: metrics}
        periodSeconds: 10
        timeoutSeconds: 5
        failureThreshold: 6
      readinessProbe:
        httpGet: {path: /health/ready, port: metrics}
        periodSeconds: 5
        timeoutSeconds: 5
        failureThreshold: 2
      resources: {{- toYaml .Values.resources | nindent 8 }}
      terminationMessagePolicy: FallbackToLogsOnError
      volumeMounts:
        - {name: {{ .Values.persistence.name }}, mountPath: /var/lib/kafka/data}
        - {name: pod-config, mountPath: /mnt/shared/config}
        {{- include "sordini.clientMounts" . | nindent 8 }}
        {{- with .Values.extraVolumeMounts }}
        {{- toYaml . | nindent 8 }}
        {{- end }}
  volumes:
    - {name: pod-config, emptyDir: {}}
    {{- if eq .Values.persistence.enabled false }}
    - {name: {{ .Values.persistence.name }}, emptyDir: {}}
    {{- end }}
    {{- include "sordini.clientVolumes" . | nindent 4 }}
    {{- if include "sordini.readsApi" . }}
    - name: token
      projected:
        sources:
          - serviceAccountToken: {path: token}
          - configMap: {name: kube-root-ca.crt}
    {{- end }}
    {{- with .Values.extraVolumes }}
    {{- toYaml . | nindent 4 }}
    {{- end }}
{{- end }}

{{- define "sordini.podsChecksum" -}}
{{ include "sordini.nodePod" . | sha256sum | quote }}
{{- end }}
