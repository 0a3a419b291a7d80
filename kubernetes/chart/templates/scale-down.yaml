{{- $name := print (include "sordini.fullname" .) "-scale-down" }}
{{- define "sordini.beforeScaleDown" -}}
helm.sh/hook: pre-upgrade,pre-rollback
helm.sh/hook-weight: "-1"
helm.sh/hook-delete-policy: before-hook-creation,hook-succeeded
{{- end }}
# Empties the brokers that an upgrade or a rollback removes. If the Job fails, Helm changes nothing.
apiVersion: batch/v1
kind: Job
metadata:
  {{- include "sordini.metadata" (list . $name) | nindent 2 }}
  annotations:
    helm.sh/hook: pre-upgrade,pre-rollback
    helm.sh/hook-delete-policy: before-hook-creation,hook-succeeded
    helm.sh/hook-output-log-policy: hook-failed
spec:
  backoffLimit: 0
  template:
    metadata:
      labels: {{- include "sordini.jobLabels" . | nindent 8 }}
    spec:
      {{- include "sordini.pod" . | nindent 6 }}
      restartPolicy: Never
      serviceAccountName: {{ $name }}
      containers:
        - name: scale-down
          {{- include "sordini.container" . | nindent 10 }}
          {{- include "sordini.jobScript" (.Files.Get "scripts/scale-down") | nindent 10 }}
          env:
            - name: STATEFUL_SET
              value: /apis/apps/v1/namespaces/{{ .Release.Namespace }}/statefulsets/{{ include "sordini.fullname" . }}
            - {name: REPLICAS, value: {{ include "sordini.replicas" . | quote }}}
            {{- include "sordini.clientEnv" . | nindent 12 }}
          volumeMounts: {{- include "sordini.clientMounts" . | nindent 12 }}
      volumes: {{- include "sordini.clientVolumes" . | nindent 8 }}
---
apiVersion: v1
kind: ServiceAccount
metadata:
  {{- include "sordini.metadata" (list . $name) | nindent 2 }}
  annotations: {{- include "sordini.beforeScaleDown" . | nindent 4 }}
---
apiVersion: rbac.authorization.k8s.io/v1
kind: Role
metadata:
  {{- include "sordini.metadata" (list . $name) | nindent 2 }}
  annotations: {{- include "sordini.beforeScaleDown" . | nindent 4 }}
rules:
  - {apiGroups: [apps], resources: [statefulsets], resourceNames: [{{ include "sordini.fullname" . }}], verbs: [get]}
---
apiVersion: rbac.authorization.k8s.io/v1
kind: RoleBinding
metadata:
  {{- include "sordini.metadata" (list . $name) | nindent 2 }}
  annotations: {{- include "sordini.beforeScaleDown" . | nindent 4 }}
roleRef: {apiGroup: rbac.authorization.k8s.io, kind: Role, name: {{ $name }}}
subjects:
  - {kind: ServiceAccount, name: {{ $name }}, namespace: {{ .Release.Namespace }}}
