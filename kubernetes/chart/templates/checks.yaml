{{- /* Refuses values that the schema cannot judge. scripts/scale-down refuses changes that a running cluster cannot follow. */}}
{{- $name := include "sordini.fullname" . }}
{{- range $key := list "node.id" "broker.id" "process.roles" "controller.quorum.voters" }}
{{- if hasKey $.Values.config $key }}
{{- fail (printf "config has %s, which follows from the pod's index and from voters." $key) }}
{{- end }}
{{- end }}
{{- if and (or .Values.auth.accounts .Values.auth.superUsers) (not .Values.auth.enabled) }}
{{- fail "auth.accounts and auth.superUsers need auth.enabled." }}
{{- end }}
{{- if and .Values.console.service (not (and .Values.console.enabled .Values.auth.enabled)) }}
{{- fail "console.service needs console.enabled and auth.enabled. Without accounts, every visitor could read and change everything." }}
{{- end }}
{{- if and .Values.tieredStorage.enabled (not .Values.tieredStorage.config) }}
{{- fail "tieredStorage.enabled needs a bucket in tieredStorage.config." }}
{{- end }}
{{- if and (eq .Values.external.type "LoadBalancer") .Values.external.host (not (contains "{index}" .Values.external.host)) }}
{{- fail "external.host needs {index}, because each pod has a load balancer of its own." }}
{{- end }}
{{- if and .Values.external.loadBalancerSourceRanges (ne .Values.external.type "LoadBalancer") }}
{{- fail "external.loadBalancerSourceRanges needs external.type LoadBalancer." }}
{{- end }}
{{- if and .Values.external.type (not (or .Values.auth.enabled .Values.external.allowAnonymous)) }}
{{- fail "external.type needs auth.enabled, or else external.allowAnonymous, with which every client may read and change everything." }}
{{- end }}
{{- if and .Values.serviceAccount.annotations (eq .Values.serviceAccount.create false) }}
{{- fail "serviceAccount.annotations needs serviceAccount.create. Annotate your own account instead." }}
{{- end }}
{{- if eq .Values.enabled false }}
{{- fail (printf "enabled works only in a parent chart whose dependency has `condition: %s.enabled`." .Chart.Name) }}
{{- end }}
{{- range keys (default dict .Values.commonLabels) (default dict (.Values.jobs).podLabels) }}
{{- if hasKey (include "sordini.ownLabels" $ | fromYaml) . }}
{{- fail (printf "The chart sets the label %s, so commonLabels and jobs.podLabels cannot." .) }}
{{- end }}
{{- end }}

{{- /* The script cannot see a change of the name, because it finds the cluster by that name. */}}
{{- if and .Release.IsUpgrade (not (lookup "v1" "ConfigMap" .Release.Namespace $name)) }}
{{- range (lookup "v1" "ConfigMap" .Release.Namespace "").items }}
{{- $isOfRelease := eq (dig "labels" "app.kubernetes.io/instance" "" .metadata) $.Release.Name }}
{{- $isOfChart := regexMatch (printf `^%s-\d+\.` $.Chart.Name) (dig "labels" "helm.sh/chart" "" .metadata) }}
{{- if and $isOfRelease $isOfChart (dig "annotations" "sordini/voters" "" .metadata) }}
{{- fail (printf "nameOverride and fullnameOverride cannot change: %s would start without the volumes of %s." $name .metadata.name) }}
{{- end }}
{{- end }}
{{- end }}
