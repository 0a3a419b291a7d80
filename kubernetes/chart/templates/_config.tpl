{{/* The settings that the chart chooses, as YAML. scripts/configure-pod adds those that differ between pods. */}}
{{- define "sordini.defaultConfig" -}}
{{- $protocol := include "sordini.protocol" . }}
{{- $voters := list }}
{{- range $id := until (int .Values.voters) }}
{{- $voters = append $voters (printf "%d@%s-%d.%s:9093" $id (include "sordini.fullname" $) $id (include "sordini.domain" $)) }}
{{- end }}
config.providers.env.class: org.apache.kafka.common.config.provider.EnvVarConfigProvider
controller.quorum.voters: {{ join "," $voters }}
controller.listener.names: CONTROLLER
inter.broker.listener.name: {{ $protocol }}
# The root of a volume may hold lost+found, which does not belong in a log directory.
log.dirs: /var/lib/kafka/data/logs
# By default a node with accounts would refuse Prometheus. networkPolicy.metrics limits who may scrape.
sordini.metrics.listener: 0.0.0.0:9404

{{- if eq (int .Values.voters) 1 }}
offsets.topic.replication.factor: 1
transaction.state.log.replication.factor: 1
transaction.state.log.min.isr: 1
share.coordinator.state.topic.replication.factor: 1
share.coordinator.state.topic.min.isr: 1
{{- else }}
default.replication.factor: 3
min.insync.replicas: 2
sordini.balancer.mode: heal
sordini.deleted.topic.retention.ms: 86400000
{{- end }}

{{- if .Values.tls.secretName }}
ssl.keystore.location: /run/sordini/tls
ssl.truststore.location: /run/sordini/tls/ca.crt
# The Secret decides which names the certificate has.
ssl.allow.dn.changes: true
ssl.allow.san.changes: true
{{- if not .Values.auth.enabled }}
listener.name.controller.ssl.client.auth: required
{{- end }}
{{- end }}

{{- if .Values.auth.enabled }}
{{- $scram := "SCRAM-SHA-256,SCRAM-SHA-512" }}
{{- $jaas := printf `%s user_sordini-node="${env:NODE_PASSWORD}";` (include "sordini.nodeLogin" .) }}
authorizer.class.name: org.apache.kafka.metadata.authorizer.StandardAuthorizer
sasl.enabled.mechanisms: {{ $scram }}
# Nodes use PLAIN, because they must authenticate before they have the metadata with SCRAM's accounts.
sasl.mechanism.inter.broker.protocol: PLAIN
sasl.mechanism.controller.protocol: PLAIN
listener.name.{{ lower $protocol }}.sasl.enabled.mechanisms: {{ $scram }}
listener.name.{{ lower $protocol }}.plain.sasl.jaas.config: {{ quote $jaas }}
listener.name.controller.plain.sasl.jaas.config: {{ quote $jaas }}
{{- end }}

{{- if .Values.tieredStorage.enabled }}
remote.log.storage.system.enable: true
{{- end }}

{{- if .Values.schemaRegistry.enabled }}
sordini.registry.listener: 0.0.0.0:8081
sordini.registry.security.listener: {{ $protocol }}
{{- end }}

{{- if .Values.console.enabled }}
sordini.console.listener: {{ ternary "0.0.0.0" "127.0.0.1" .Values.console.service }}:9480
sordini.console.security.listener: {{ $protocol }}
{{- else }}
sordini.console.listener: ""
{{- end }}
{{- end }}

{{/* The entries that the chart needs in settings that are lists, as YAML. They are added to the user's. */}}
{{- define "sordini.requiredEntries" -}}
{{- $protocol := include "sordini.protocol" . }}
config.providers: [env]
listener.security.protocol.map:
  {{- range list $protocol "CONTROLLER" "EXTERNAL" }}
  - {{ . }}:{{ $protocol }}
  {{- end }}
{{- if .Values.auth.enabled }}
super.users:
  {{- range prepend .Values.auth.superUsers "sordini-node" }}
  - {{ print "User:" . | quote }}
  {{- end }}
listener.name.{{ lower $protocol }}.sasl.enabled.mechanisms: [PLAIN]
listener.name.controller.sasl.enabled.mechanisms: [PLAIN]
{{- end }}
{{- if .Values.console.enabled }}
{{- $service := printf "%s-console.%s.svc.%s" (include "sordini.fullname" .) .Release.Namespace .Values.clusterDomain }}
sordini.console.hosts: {{ append .Values.console.hosts $service | toJson }}
{{- end }}
{{- end }}

{{- define "sordini.nodeLogin" -}}
org.apache.kafka.common.security.plain.PlainLoginModule required username="sordini-node" password="${env:NODE_PASSWORD}"
{{- end }}

{{- define "sordini.serverProperties" -}}
{{- $config := include "sordini.defaultConfig" . | fromYaml }}
{{- if .Values.tieredStorage.enabled }}
{{- range $key, $value := .Values.tieredStorage.config }}
{{- $_ := set $config (print "rsm.config.storage." $key) $value }}
{{- end }}
{{- end }}
{{- range $key, $value := .Values.config }}
{{- $_ := set $config $key $value }}
{{- end }}
{{- $required := include "sordini.requiredEntries" . | fromYaml }}
{{- range $key := keys $config $required | uniq | sortAlpha }}
{{- $value := get $config $key }}
{{- $separator := ternary ";" "," (eq $key "super.users") }}
{{- $entries := list }}
{{- range ternary $value (list $value) (kindIs "slice" $value) }}
{{- $entries = append $entries (include "sordini.scalar" (list $key .)) }}
{{- end }}
{{- $text := join $separator $entries }}
{{- range index $required $key }}
{{- /* The user may give a listener another protocol. */}}
{{- $pattern := ternary (printf "(?i:%s):.*" (splitList ":" . | first)) (regexQuoteMeta .) (hasSuffix ".map" $key) }}
{{- if not (regexMatch (printf `(^|%s)\s*%s\s*(%s|$)` $separator $pattern $separator) $text) }}
{{- $text = list (trim $text | trimSuffix $separator) . | compact | join $separator }}
{{- end }}
{{- end }}
{{- $isSecret := regexMatch `(password|secret|jaas\.config|token|\.key|\.json|basic\.auth|connection\.string)$` $key }}
{{- if and $isSecret (not (contains "${" $text)) }}
{{- fail (printf "%s would be in a ConfigMap. Put its Secret into extraEnv, and write ${env:NAME} here." $key) }}
{{- end }}
{{ $key }}={{ $text | replace `\` `\\` | replace "\n" `\n` }}
{{- end }}
{{- end }}

{{/* The text of a value. The argument is a list: the setting's key, and the value.
Helm reads numbers as floats. It would print 86400000 as 8.64e+07, and has already rounded those above 2^53. */}}
{{- define "sordini.scalar" -}}
{{- $value := last . }}
{{- if not (kindIs "float64" $value) }}
{{- $value }}
{{- else if eq $value 9223372036854775807.0 }}
{{- "9223372036854775807" }}
{{- else if and (lt -9007199254740992.0 $value) (lt $value 9007199254740992.0) }}
{{- toJson $value }}
{{- else }}
{{- fail (printf "Helm rounds a number as large as that of %s. Put it in quotes." (first .)) }}
{{- end }}
{{- end }}

{{/* For the tools, which act as a node. */}}
{{- define "sordini.clientProperties" -}}
security.protocol={{ include "sordini.protocol" . }}
{{- if .Values.tls.secretName }}
ssl.truststore.location=/run/sordini/tls/ca.crt
{{- end }}
{{- if .Values.auth.enabled }}
config.providers=env
config.providers.env.class=org.apache.kafka.common.config.provider.EnvVarConfigProvider
sasl.mechanism=PLAIN
sasl.jaas.config={{ include "sordini.nodeLogin" . }};
{{- end }}
{{- end }}
