{{- $name := include "sordini.fullname" . }}
# Voters and further brokers are one StatefulSet, so that an update replaces one pod at a time.
apiVersion: apps/v1
kind: StatefulSet
metadata:
  {{- include "sordini.metadata" (list . $name) | nindent 2 }}
  annotations:
    # Tells scripts/scale-down whether the next revision replaces the pods.
    checksum/pods: {{ include "sordini.podsChecksum" . }}
spec:
  replicas: {{ include "sordini.replicas" . }}
  serviceName: {{ include "sordini.headlessService" . }}
  # A new cluster begins only when all voters run.
  podManagementPolicy: Parallel
  selector:
    matchLabels: {{- include "sordini.selectorLabels" . | nindent 6 }}
  template: {{- include "sordini.nodePod" . | nindent 4 }}
  {{- if ne .Values.persistence.enabled false }}
  # These cannot change, so they get no commonLabels.
  volumeClaimTemplates:
    - metadata:
        name: {{ .Values.persistence.name }}
      spec:
        accessModes: [ReadWriteOnce]
        {{- with .Values.persistence.storageClass }}
        storageClassName: {{ . }}
        {{- end }}
        resources:
          requests:
            storage: {{ .Values.persistence.size }}
  {{- end }}
---
apiVersion: policy/v1
kind: PodDisruptionBudget
metadata:
  {{- include "sordini.metadata" (list . $name) | nindent 2 }}
spec:
  maxUnavailable: 1
  selector:
    matchLabels: {{- include "sordini.selectorLabels" . | nindent 6 }}
