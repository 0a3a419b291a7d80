{{- with .Values.networkPolicy }}
{{- if .enabled }}
apiVersion: networking.k8s.io/v1
kind: NetworkPolicy
metadata:
  {{- include "sordini.metadata" (list $ (include "sordini.fullname" $)) | nindent 2 }}
spec:
  podSelector:
    matchLabels: {{- include "sordini.selectorLabels" $ | nindent 6 }}
  policyTypes: [Ingress]
  # A rule with an empty `from` would admit everybody, so it is left out.
  ingress:
    - ports: [{port: 9092}, {port: 9093}]
      from:
        - podSelector:
            matchLabels: {{- include "sordini.selectorLabels" $ | nindent 14 }}
    - ports: [{port: 9092}]
      from:
        - podSelector:
            matchLabels: {{- include "sordini.jobLabels" $ | nindent 14 }}
    {{- with .clients }}
    - ports: [{port: 9092}, {port: 8081}, {port: 9480}]
      from: {{- toYaml . | nindent 8 }}
    {{- end }}
    {{- with .metrics }}
    - ports: [{port: 9404}]
      from: {{- toYaml . | nindent 8 }}
    {{- end }}
    {{- with and $.Values.external.type .external }}
    - ports: [{port: 9094}]
      from: {{- toYaml . | nindent 8 }}
    {{- end }}
{{- end }}
{{- end }}
