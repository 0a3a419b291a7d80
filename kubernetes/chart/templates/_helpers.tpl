{{/* `helm upgrade --reuse-values` leaves out the defaults of values that the installed chart lacks. So templates allow for their absence,
as in `ne VALUE false`. */}}

{{- define "sordini.name" -}}
{{- .Values.nameOverride | default "sordini" -}}
{{- end }}

{{/* Short enough for the suffixes of Services, Jobs and a StatefulSet's revision label. */}}
{{- define "sordini.fullname" -}}
{{- $name := include "sordini.name" . -}}
{{- $name = ternary .Release.Name (printf "%s-%s" .Release.Name $name) (contains $name .Release.Name) -}}
{{- .Values.fullnameOverride | default $name | trunc 48 | trimSuffix "-" -}}
{{- end }}

{{- define "sordini.headlessService" -}}
{{- .Values.headlessServiceName | default (printf "%s-nodes" (include "sordini.fullname" .)) -}}
{{- end }}

{{/* The end of each pod's DNS name. */}}
{{- define "sordini.domain" -}}
{{ include "sordini.headlessService" . }}.{{ .Release.Namespace }}.svc.{{ .Values.clusterDomain }}
{{- end }}

{{- define "sordini.bootstrapServer" -}}
{{ include "sordini.fullname" . }}.{{ .Release.Namespace }}.svc.{{ .Values.clusterDomain }}:9092
{{- end }}

{{- define "sordini.replicas" -}}
{{ add .Values.voters .Values.extraBrokers }}
{{- end }}

{{/* The security protocol of all listeners, and the name of the one for clients and brokers. */}}
{{- define "sordini.protocol" -}}
{{ if .Values.auth.enabled }}SASL_{{ end }}{{ if .Values.tls.secretName }}SSL{{ else }}PLAINTEXT{{ end }}
{{- end }}

{{- define "sordini.nodeSecret" -}}
{{- .Values.auth.nodeSecretName | default (printf "%s-node" (include "sordini.fullname" .)) -}}
{{- end }}

{{- define "sordini.serviceAccount" -}}
{{- .Values.serviceAccount.name | default (ternary "default" (include "sordini.fullname" .) (eq .Values.serviceAccount.create false)) -}}
{{- end }}

{{/* Whether a pod reads its zone or its address from the API server. Empty if not. */}}
{{- define "sordini.readsApi" -}}
{{- if or .Values.rack.enabled (include "sordini.readsAddress" .) }}true{{ end -}}
{{- end }}

{{- define "sordini.readsAddress" -}}
{{- if and (eq .Values.external.type "LoadBalancer") (not .Values.external.host) }}true{{ end -}}
{{- end }}

{{- define "sordini.selectorLabels" -}}
app.kubernetes.io/name: {{ include "sordini.name" . | quote }}
app.kubernetes.io/instance: {{ .Release.Name | quote }}
{{- end }}

{{/* The pods of Jobs have another name, so that no Service selects them. */}}
{{- define "sordini.jobLabels" -}}
app.kubernetes.io/name: {{ include "sordini.name" . }}-job
app.kubernetes.io/instance: {{ .Release.Name | quote }}
{{- end }}

{{- define "sordini.jobPodMetadata" -}}
{{- $labels := include "sordini.jobLabels" . | fromYaml -}}
labels: {{- merge $labels (default dict (.Values.jobs).podLabels) (default dict .Values.commonLabels) | toYaml | nindent 2 }}
{{- with (.Values.jobs).podAnnotations }}
annotations: {{- toYaml . | nindent 2 }}
{{- end }}
{{- end }}

{{- define "sordini.labels" -}}
{{ merge (include "sordini.ownLabels" . | fromYaml) (default dict .Values.commonLabels) | toYaml }}
{{- end }}

{{- define "sordini.ownLabels" -}}
{{ include "sordini.selectorLabels" . }}
app.kubernetes.io/version: {{ .Chart.AppVersion | quote }}
app.kubernetes.io/managed-by: {{ .Release.Service }}
helm.sh/chart: {{ printf "%s-%s" .Chart.Name .Chart.Version | replace "+" "_" }}
{{- end }}

{{/* What all pods have in common. */}}
{{- define "sordini.pod" -}}
# A Service named kafka would set KAFKA_PORT and other variables that the node reads as its configuration.
enableServiceLinks: false
securityContext: {{- toYaml .Values.podSecurityContext | nindent 2 }}
{{- range $key := list "imagePullSecrets" "nodeSelector" "tolerations" "priorityClassName" }}
{{- with get $.Values $key }}
{{ $key }}: {{- toYaml . | nindent 2 }}
{{- end }}
{{- end }}
{{- end }}

{{/* What all containers have in common. */}}
{{- define "sordini.container" -}}
{{- $repository := required "Set image.repository to the name under which you have pushed the image." .Values.image.repository -}}
image: {{ printf "%s:%s" $repository (.Values.image.tag | default .Chart.AppVersion) | quote }}
imagePullPolicy: {{ .Values.image.pullPolicy }}
securityContext:
  allowPrivilegeEscalation: false
  readOnlyRootFilesystem: true
  capabilities:
    drop: [ALL]
{{- end }}

{{/* The variables, mounts and volumes that /etc/sordini/client.properties needs. With .isOptional, a pod starts without the Secrets. */}}
{{- define "sordini.clientEnv" -}}
- name: BOOTSTRAP_SERVER
  value: {{ include "sordini.bootstrapServer" . }}
{{- if .Values.auth.enabled }}
- name: NODE_PASSWORD
  valueFrom:
    secretKeyRef:
      name: {{ include "sordini.nodeSecret" . }}
      key: password
      {{- if .isOptional }}
      optional: true
      {{- end }}
{{- end }}
{{- end }}

{{- define "sordini.clientMounts" -}}
- name: config
  mountPath: /etc/sordini
{{- if .Values.tls.secretName }}
- name: tls
  mountPath: /run/sordini/tls
{{- end }}
{{- end }}

{{- define "sordini.clientVolumes" -}}
- name: config
  configMap:
    name: {{ include "sordini.fullname" . }}
    # A tool that runs hooks before the first installation finds none.
    optional: true
{{- with .Values.tls.secretName }}
- name: tls
  secret:
    secretName: {{ . }}
    {{- if $.isOptional }}
    optional: true
    {{- end }}
{{- end }}
{{- end }}

{{- define "sordini.podEnv" -}}
- {name: POD_NAME, valueFrom: {fieldRef: {fieldPath: metadata.name}}}
- {name: POD_INDEX, valueFrom: {fieldRef: {fieldPath: "metadata.labels['apps.kubernetes.io/pod-index']"}}}
{{- end }}

{{/* The metadata of an object. The argument is a list: the root context, the object's name, and perhaps further labels. */}}
{{- define "sordini.metadata" -}}
{{- $root := first . -}}
{{- $labels := include "sordini.labels" $root | fromYaml -}}
{{- range compact (slice . 2) }}{{ $labels = mergeOverwrite $labels . }}{{ end -}}
name: {{ index . 1 }}
namespace: {{ quote $root.Release.Namespace }}
labels: {{- toYaml $labels | nindent 2 }}
{{- end }}

{{/* Runs a script in a Job's container. Kubernetes would expand $(NAME) and $$ in a command, so each $ is doubled. */}}
{{- define "sordini.jobScript" -}}
command:
  - bash
  - -c
  - | {{- replace "$" "$$" . | trim | nindent 4 }}
resources:
  requests: {cpu: 10m, memory: 64Mi}
  limits: {memory: 256Mi}
terminationMessagePolicy: FallbackToLogsOnError
{{- end }}
