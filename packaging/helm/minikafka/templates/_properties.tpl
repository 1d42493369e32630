{{/* The text of the .properties files. */}}

{{/* One value. toJson keeps a large number from getting an exponent. */}}
{{- define "minikafka.escape" -}}
{{ ternary . (toJson .) (kindIs "string" .) | replace "\\" "\\\\" | replace "\n" "\\n" | replace "\r" "\\r" }}
{{- end }}

{{- define "minikafka.protocol" -}}
{{ if .Values.sasl.secretName }}SASL_SSL{{ else if .Values.tls.secretName }}SSL{{ else }}PLAINTEXT{{ end }}
{{- end }}

{{/* Takes a map, and joins the keys of nested maps with dots. A nested key wins, because `--set` produces those. */}}
{{- define "minikafka.flatten" -}}
{{- $flat := dict }}
{{- range $key, $value := . }}
  {{- if kindIs "map" $value }}
    {{- range $rest, $leaf := include "minikafka.flatten" $value | fromJson }}
      {{- $_ := set $flat (printf "%s.%s" $key $rest) $leaf }}
    {{- end }}
  {{- else if not (hasKey $flat $key) }}
    {{- $_ := set $flat $key $value }}
  {{- end }}
{{- end }}
{{- toJson $flat }}
{{- end }}

{{/* The value `config` with its defaults, as a flat JSON object. */}}
{{- define "minikafka.config" -}}
{{- /* Pods that gave up would restart up to five minutes apart, and might never run together to form a quorum. */}}
{{- $config := dict "initial.broker.registration.timeout.ms" "2147483647" }}
{{- range $key, $value := include "minikafka.flatten" .Values.config | fromJson }}
  {{- if not (kindIs "invalid" $value) }}
    {{- $_ := set $config $key $value }}
    {{- /* Outside clients must meet the same demands, such as ssl.client.auth. Keys of their own sort later and win. */}}
    {{- if and ($.Values.external).type (hasPrefix "listener.name.broker." (lower $key)) }}
      {{- $_ := set $config (regexReplaceAll "(?i)^listener.name.broker" $key "listener.name.external") $value }}
    {{- end }}
  {{- end }}
{{- end }}
{{- toJson $config }}
{{- end }}

{{/* Takes a list of names. */}}
{{- define "minikafka.providers" -}}
{{- $classes := dict "dir" "Directory" "env" "EnvVar" "file" "File" -}}
config.providers={{ join "," . }}
{{- range . }}
config.providers.{{ . }}.class=org.apache.kafka.common.config.provider.{{ get $classes . }}ConfigProvider
{{- end }}
{{- end }}

{{/* What the chart sets on every node. It must not depend on brokers.count, or scaling would restart all pods. */}}
{{- define "minikafka.chartProperties" -}}
minikafka.cluster.id={{ include "minikafka.clusterId" . }}
controller.quorum.voters={{ include "minikafka.voters" . }}
controller.listener.names=CONTROLLER
inter.broker.listener.name=BROKER
listener.security.protocol.map=BROKER:{{ include "minikafka.protocol" . }},CONTROLLER:
  {{- if .Values.tls.secretName }}SSL{{ else }}PLAINTEXT{{ end }}
  {{- if (.Values.external).type }},EXTERNAL:{{ include "minikafka.protocol" . }}{{ end }}
{{- /* The volume's own directory belongs to root, and may contain lost+found. */}}
log.dirs=/var/lib/kafka/data/logs
minikafka.http.listen=:9644
{{- if or (include "minikafka.advertisesNodeIp" .) (eq (toString .Values.rackFrom) "nodeList") }}
{{ include "minikafka.providers" (list "dir" "env" "file") }}
{{- else if .Values.tls.secretName }}
{{ include "minikafka.providers" (list "dir") }}
{{- end }}
{{- if .Values.tls.secretName }}
ssl.keystore.type=PEM
ssl.keystore.key=${dir:/etc/minikafka/tls:tls.key}
ssl.keystore.certificate.chain=${dir:/etc/minikafka/tls:tls.crt}
ssl.truststore.type=PEM
ssl.truststore.location=/etc/minikafka/tls/ca.crt
minikafka.node.subjects={{ include "minikafka.escape" .Values.tls.subject }}
minikafka.http.ssl.enable=true
{{- end }}
{{- if .Values.sasl.secretName }}
sasl.enabled.mechanisms=SCRAM-SHA-512
minikafka.initial.scram.credentials=SCRAM-SHA-512=[name=admin,password=${dir:/etc/minikafka/sasl:password}]
authorizer.class.name=org.apache.kafka.metadata.authorizer.StandardAuthorizer
super.users=User:admin
{{- end }}
{{- end }}

{{- define "minikafka.sharedProperties" -}}
{{ include "minikafka.chartProperties" . }}
{{- range $key, $value := include "minikafka.config" . | fromJson }}
{{ $key }}={{ include "minikafka.escape" $value }}
{{- end }}
{{ end }}

{{/* Takes `id`, `host`, `isBroker`, `isVoter`, and for outside clients `externalListener` and `externalAddress`. */}}
{{- define "minikafka.podProperties" -}}
node.id={{ .id }}
{{- if .isBroker }}
process.roles=broker{{ if .isVoter }},controller{{ end }}
listeners=BROKER://:9092{{ if .isVoter }},CONTROLLER://:9093{{ end }}{{ with .externalListener }},EXTERNAL://{{ . }}{{ end }}
advertised.listeners=BROKER://{{ .host }}:9092{{ with .externalAddress }},EXTERNAL://{{ . }}{{ end }}
{{- else }}
process.roles=controller
listeners=CONTROLLER://:9093
{{- end }}
{{ end }}

{{/* For commands that run in a broker's pod. */}}
{{- define "minikafka.clientProperties" -}}
security.protocol={{ include "minikafka.protocol" . }}
{{- if .Values.tls.secretName }}
ssl.truststore.type=PEM
ssl.truststore.location=/etc/minikafka/tls/ca.crt
ssl.key.location=/etc/minikafka/tls/tls.key
ssl.certificate.location=/etc/minikafka/tls/tls.crt
{{- end }}
{{- if .Values.sasl.secretName }}
{{ include "minikafka.providers" (list "dir") }}
sasl.mechanism=SCRAM-SHA-512
sasl.username=admin
sasl.password=${dir:/etc/minikafka/sasl:password}
{{- end }}
{{ end }}
