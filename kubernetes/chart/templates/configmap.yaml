apiVersion: v1
kind: ConfigMap
metadata:
  {{- include "sordini.metadata" (list . (include "sordini.fullname" .)) | nindent 2 }}
  # For scripts/scale-down, at the next upgrade.
  annotations:
    sordini/voters: {{ .Values.voters | quote }}
    sordini/replicas: {{ include "sordini.replicas" . | quote }}
    sordini/protocol: {{ include "sordini.protocol" . }}
data:
  server.properties: | {{- include "sordini.serverProperties" . | trim | nindent 4 }}
  client.properties: | {{- include "sordini.clientProperties" . | nindent 4 }}
  configure-pod: | {{- .Files.Get "scripts/configure-pod" | nindent 4 }}
