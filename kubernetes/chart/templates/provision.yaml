{{- if or .Values.auth.accounts .Values.extraBrokers }}
# Creates the accounts with their ACLs, and gives new brokers their share.
apiVersion: batch/v1
kind: Job
metadata:
  {{- include "sordini.metadata" (list . (print (include "sordini.fullname" .) "-provision")) | nindent 2 }}
  annotations:
    helm.sh/hook: post-install,post-upgrade,post-rollback
    helm.sh/hook-delete-policy: before-hook-creation,hook-succeeded
    helm.sh/hook-output-log-policy: hook-failed
spec:
  # A node may restart meanwhile.
  backoffLimit: 2
  template:
    metadata:
      labels: {{- include "sordini.jobLabels" . | nindent 8 }}
    spec:
      {{- include "sordini.pod" . | nindent 6 }}
      restartPolicy: Never
      automountServiceAccountToken: false
      containers:
        - name: provision
          {{- include "sordini.container" . | nindent 10 }}
          {{- include "sordini.jobScript" (.Files.Get "scripts/provision") | nindent 10 }}
          env:
            - {name: VOTERS, value: {{ quote .Values.voters }}}
            - {name: REPLICAS, value: {{ include "sordini.replicas" . | quote }}}
            {{- include "sordini.clientEnv" . | nindent 12 }}
          volumeMounts:
            {{- include "sordini.clientMounts" . | nindent 12 }}
            {{- range $index, $secret := .Values.auth.accounts }}
            - {name: account-{{ $index }}, mountPath: /run/sordini/accounts/{{ $secret }}}
            {{- end }}
      volumes:
        {{- include "sordini.clientVolumes" . | nindent 8 }}
        {{- range $index, $secret := .Values.auth.accounts }}
        - {name: account-{{ $index }}, secret: {secretName: {{ quote $secret }}}}
        {{- end }}
{{- end }}
