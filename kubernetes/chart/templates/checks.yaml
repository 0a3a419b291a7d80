{{- /* Refuses values that the schema cannot judge, and changes that a running cluster cannot follow. */}}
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

{{- with lookup "v1" "ConfigMap" .Release.Namespace $name }}
{{- $voters := dig "metadata" "annotations" "sordini/voters" $.Values.voters . | int }}
{{- $protocol := dig "metadata" "annotations" "sordini/protocol" (include "sordini.protocol" $) . }}
{{- $grows := and (eq $voters 1) (eq (int $.Values.voters) 3) }}
{{- if and (ne $voters (int $.Values.voters)) (not $grows) }}
{{- fail (printf "The quorum has %d voters, and that number is fixed. Add or remove brokers by extraBrokers." $voters) }}
{{- end }}
{{- if and (or $grows (ne $protocol (include "sordini.protocol" $))) (lookup "apps/v1" "StatefulSet" $.Release.Namespace $name) }}
{{- $why := "Nodes with different voters, TLS or authentication cannot reach each other, so all must stop first." }}
{{- fail (printf "%s Run `kubectl -n %s delete statefulset %s --cascade foreground`, which keeps the volumes, and upgrade again." $why $.Release.Namespace $name) }}
{{- end }}
{{- end }}
