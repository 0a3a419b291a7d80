{{- $fullname := include "sordini.fullname" . }}
{{- $name := print $fullname "-scale-down" }}
{{- $createsAccount := ne .Values.serviceAccount.create false }}
{{- $account := ternary $name (include "sordini.serviceAccount" .) $createsAccount }}
{{- $claim := ternary .Values.persistence dict (ne .Values.persistence.enabled false) }}
{{- /* The Job runs before the revision's objects are made, so it must start without any of them. */}}
{{- $client := dict "Values" .Values "Release" .Release "isOptional" true }}
{{- define "sordini.beforeScaleDown" -}}
helm.sh/hook: pre-upgrade,pre-rollback
helm.sh/hook-weight: "-1"
helm.sh/hook-delete-policy: before-hook-creation,hook-succeeded
{{- end }}
# Checks an upgrade or a rollback, and empties the brokers that it removes. If the Job fails, Helm changes nothing.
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
    metadata: {{- include "sordini.jobPodMetadata" . | nindent 6 }}
    spec:
      {{- include "sordini.pod" . | nindent 6 }}
      restartPolicy: Never
      serviceAccountName: {{ $account }}
      automountServiceAccountToken: true
      containers:
        - name: scale-down
          {{- include "sordini.container" . | nindent 10 }}
          {{- include "sordini.jobScript" (.Files.Get "scripts/scale-down") | nindent 10 }}
          env:
            - {name: NAMESPACE, value: {{ quote .Release.Namespace }}}
            - {name: RELEASE, value: {{ quote .Release.Name }}}
            - {name: FULL_NAME, value: {{ quote $fullname }}}
            - {name: APP_NAME, value: {{ include "sordini.name" . | quote }}}
            - {name: HEADLESS_SERVICE, value: {{ include "sordini.headlessService" . | quote }}}
            - {name: CLAIM_NAME, value: {{ get $claim "name" | quote }}}
            - {name: CLAIM_SIZE, value: {{ get $claim "size" | quote }}}
            - {name: CLAIM_CLASS, value: {{ get $claim "storageClass" | quote }}}
            - {name: PROTOCOL, value: {{ include "sordini.protocol" . }}}
            - {name: PODS_CHECKSUM, value: {{ include "sordini.podsChecksum" . }}}
            - {name: WAIT_FOR_PODS, value: {{ ne .Values.waitForPods false | quote }}}
            - {name: VOTERS, value: {{ quote .Values.voters }}}
            - {name: REPLICAS, value: {{ include "sordini.replicas" . | quote }}}
            {{- include "sordini.clientEnv" $client | nindent 12 }}
          volumeMounts: {{- include "sordini.clientMounts" . | nindent 12 }}
      volumes: {{- include "sordini.clientVolumes" $client | nindent 8 }}
{{- if $createsAccount }}
---
apiVersion: v1
kind: ServiceAccount
metadata:
  {{- include "sordini.metadata" (list . $name) | nindent 2 }}
  annotations: {{- include "sordini.beforeScaleDown" . | nindent 4 }}
{{- end }}
---
apiVersion: rbac.authorization.k8s.io/v1
kind: Role
metadata:
  {{- include "sordini.metadata" (list . $name) | nindent 2 }}
  annotations: {{- include "sordini.beforeScaleDown" . | nindent 4 }}
rules:
  - {apiGroups: [apps], resources: [statefulsets], resourceNames: [{{ $fullname }}], verbs: [get]}
  - {apiGroups: [""], resources: [configmaps], resourceNames: [{{ $fullname }}], verbs: [get]}
  - apiGroups: [""]
    resources: [pods]
    resourceNames:
      {{- range until (include "sordini.replicas" . | int) }}
      - {{ $fullname }}-{{ . }}
      {{- end }}
    verbs: [get]
---
apiVersion: rbac.authorization.k8s.io/v1
kind: RoleBinding
metadata:
  {{- include "sordini.metadata" (list . $name) | nindent 2 }}
  annotations: {{- include "sordini.beforeScaleDown" . | nindent 4 }}
roleRef: {apiGroup: rbac.authorization.k8s.io, kind: Role, name: {{ $name }}}
subjects:
  - {kind: ServiceAccount, name: {{ $account }}, namespace: {{ quote .Release.Namespace }}}
