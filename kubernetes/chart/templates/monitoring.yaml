{{- $name := include "sordini.fullname" . }}
{{- $metrics := .Values.metrics }}
{{- if $metrics.serviceMonitor.enabled }}
---
apiVersion: monitoring.coreos.com/v1
kind: ServiceMonitor
metadata:
  {{- include "sordini.metadata" (list . $name $metrics.serviceMonitor.labels) | nindent 2 }}
spec:
  selector:
    matchLabels:
      {{- include "sordini.selectorLabels" . | nindent 6 }}
      app.kubernetes.io/component: nodes
  endpoints:
    - port: metrics
      relabelings:
        # A pod keeps its name, and not its address.
        - {sourceLabels: [__meta_kubernetes_pod_name], targetLabel: instance}
{{- end }}
{{- if $metrics.prometheusRule.enabled }}
{{- $scope := printf `namespace="%s",service="%s"}` .Release.Namespace (include "sordini.headlessService" .) }}
{{- $groups := list }}
{{- range $path, $_ := .Files.Glob "prometheus/*-alerts.yml" }}
{{- $groups = concat $groups ($.Files.Get $path | fromYaml).groups }}
{{- end }}
{{- range $group := $groups }}
{{- range $rule := $group.rules }}
{{- $_ := $rule.expr | replace ",}" (print "," $scope) | replace "{}" (print "{" $scope) | set $rule "expr" }}
{{- with $metrics.prometheusRule.runbookBaseUrl }}
{{- $_ := printf "%s/%s" (trimSuffix "/" .) $rule.annotations.runbook | set $rule.annotations "runbook_url" }}
{{- end }}
{{- end }}
{{- end }}
---
apiVersion: monitoring.coreos.com/v1
kind: PrometheusRule
metadata:
  {{- include "sordini.metadata" (list . $name $metrics.prometheusRule.labels) | nindent 2 }}
spec:
  groups: {{- toYaml $groups | nindent 4 }}
{{- end }}
{{- if $metrics.dashboards.enabled }}
---
apiVersion: v1
kind: ConfigMap
metadata:
  {{- include "sordini.metadata" (list . (print $name "-dashboards") $metrics.dashboards.labels) | nindent 2 }}
data: {{- (.Files.Glob "dashboards/*.json").AsConfig | nindent 2 }}
{{- end }}
