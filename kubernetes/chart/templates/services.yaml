{{- $name := include "sordini.fullname" . }}
# Gives each pod its DNS name.
apiVersion: v1
kind: Service
metadata:
  {{- $component := dict "app.kubernetes.io/component" "nodes" }}
  {{- include "sordini.metadata" (list . (include "sordini.headlessService" .) $component) | nindent 2 }}
spec:
  clusterIP: None
  # The nodes become ready only after they have found each other.
  publishNotReadyAddresses: true
  selector: {{- include "sordini.selectorLabels" . | nindent 4 }}
  ports:
    - {name: kafka, port: 9092}
    - {name: controller, port: 9093}
    - {name: metrics, port: 9404}
---
# The bootstrap address. After their first request, clients connect to the pods by name.
apiVersion: v1
kind: Service
metadata:
  {{- include "sordini.metadata" (list . $name) | nindent 2 }}
spec:
  selector: {{- include "sordini.selectorLabels" . | nindent 4 }}
  ports:
    - {name: kafka, port: 9092}
    {{- if .Values.schemaRegistry.enabled }}
    - {name: registry, port: 8081}
    {{- end }}
{{- if .Values.console.service }}
---
apiVersion: v1
kind: Service
metadata:
  {{- include "sordini.metadata" (list . (print $name "-console")) | nindent 2 }}
spec:
  # A login is known only to the broker that took it.
  sessionAffinity: ClientIP
  selector: {{- include "sordini.selectorLabels" . | nindent 4 }}
  ports:
    - {name: console, port: 9480}
{{- end }}
{{- if .Values.external.type }}
{{- range $index := until (include "sordini.replicas" . | int) }}
---
apiVersion: v1
kind: Service
metadata:
  {{- include "sordini.metadata" (list $ (printf "%s-%d-external" $name $index)) | nindent 2 }}
  {{- with $.Values.external.annotations }}
  annotations:
    {{- range $key, $value := . }}
    {{ $key }}: {{ replace "{index}" (toString $index) $value | quote }}
    {{- end }}
  {{- end }}
spec:
  type: {{ $.Values.external.type }}
  {{- with $.Values.external.loadBalancerSourceRanges }}
  loadBalancerSourceRanges: {{ toJson . }}
  {{- end }}
  # A broker leads partitions before its pod is ready.
  publishNotReadyAddresses: true
  selector:
    {{- include "sordini.selectorLabels" $ | nindent 4 }}
    statefulset.kubernetes.io/pod-name: {{ $name }}-{{ $index }}
  ports:
    - name: external
      port: 9094
      {{- if eq $.Values.external.type "NodePort" }}
      nodePort: {{ add $.Values.external.firstNodePort $index }}
      {{- end }}
{{- end }}
{{- end }}
