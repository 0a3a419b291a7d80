{{- if and .Values.auth.enabled (not .Values.auth.nodeSecretName) }}
{{- $name := include "sordini.nodeSecret" . }}
{{- $existing := lookup "v1" "Secret" .Release.Namespace $name }}
apiVersion: v1
kind: Secret
metadata:
  {{- include "sordini.metadata" (list . $name) | nindent 2 }}
  annotations:
    # A rollback to a revision without it must not lead to another password while pods have this one.
    helm.sh/resource-policy: keep
data:
  password: {{ dig "data" "password" (randAlphaNum 32 | b64enc) $existing }}
{{- end }}
