{{- $prunes := and .Values.auth.enabled (ne .Values.auth.prune false) }}
{{- if or $prunes .Values.auth.accounts .Values.extraBrokers }}
# Applies the accounts with their ACLs, and gives new brokers their share.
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
    metadata: {{- include "sordini.jobPodMetadata" . | nindent 6 }}
    spec:
      {{- include "sordini.pod" . | nindent 6 }}
      restartPolicy: Never
      serviceAccountName: {{ include "sordini.serviceAccount" . }}
      automountServiceAccountToken: false
      containers:
        - name: provision
          {{- include "sordini.container" . | nindent 10 }}
          {{- include "sordini.jobScript" (.Files.Get "scripts/provision") | nindent 10 }}
          env:
            - {name: VOTERS, value: {{ quote .Values.voters }}}
            - {name: REPLICAS, value: {{ include "sordini.replicas" . | quote }}}
            {{- if $prunes }}
            - {name: PRUNE, value: "true"}
            {{- if not .Values.auth.accounts }}
            - {name: ALLOW_EMPTY, value: "true"}
            {{- end }}
            {{- end }}
            {{- include "sordini.clientEnv" . | nindent 12 }}
          volumeMounts:
            {{- include "sordini.clientMounts" . | nindent 12 }}
            {{- range $index, $secret := .Values.auth.accounts }}
            - {name: account-{{ $index }}, mountPath: /run/sordini/accounts/{{ $secret }}}
            {{- else }}
            {{- if $prunes }}
            - {name: no-accounts, mountPath: /run/sordini/accounts}
            {{- end }}
            {{- end }}
      volumes:
        {{- include "sordini.clientVolumes" . | nindent 8 }}
        {{- range $index, $secret := .Values.auth.accounts }}
        - {name: account-{{ $index }}, secret: {secretName: {{ quote $secret }}}}
        {{- else }}
        - {name: no-accounts, emptyDir: {}}
        {{- end }}
{{- end }}
