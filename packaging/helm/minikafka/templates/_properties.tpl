{{/* The text of the .properties files. */}}

{{/* One value. toJson keeps a large number from getting an exponent. */}}
{{- define "minikafka.escape" -}}
{{ ternary . (toJson .) (kindIs "string" .) | replace "\\" "\\\\" | replace "\n" "\\n" | replace "\r" "\\r" }}
{{- end }}

{{- define "minikafka.protocol" -}}
{{ if .Values.sasl.secretName }}SASL_SSL{{ else if .Values.tls.secretName }}SSL{{ else }}PLAINTEXT{{ end }}
{{- end }}

{{- define "minikafka.secretProvider" -}}
config.providers=dir
config.providers.dir.class=org.apache.kafka.common.config.provider.DirectoryConfigProvider
{{- end }}

{{/* What the chart sets on every node. It must not depend on brokers.count, or scaling would restart all pods. */}}
{{- define "minikafka.chartProperties" -}}
minikafka.cluster.id={{ include "minikafka.clusterId" . }}
controller.quorum.voters={{ include "minikafka.voters" . }}
controller.listener.names=CONTROLLER
inter.broker.listener.name=BROKER
listener.security.protocol.map=BROKER:{{ include "minikafka.protocol" . }},CONTROLLER:
  {{- if .Values.tls.secretName }}SSL{{ else }}PLAINTEXT{{ end }}
{{- /* The volume's own directory belongs to root, and may contain lost+found. */}}
log.dirs=/var/lib/kafka/data/logs
minikafka.http.listen=:9644
{{- if .Values.tls.secretName }}
{{ include "minikafka.secretProvider" . }}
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
{{- range $key, $value := .Values.config }}
{{ $key }}={{ include "minikafka.escape" $value }}
{{- end }}
{{ end }}

{{/* Takes `id`, `host`, `isBroker` and `isVoter`. */}}
{{- define "minikafka.podProperties" -}}
node.id={{ .id }}
{{- if .isBroker }}
process.roles=broker{{ if .isVoter }},controller{{ end }}
listeners=BROKER://:9092{{ if .isVoter }},CONTROLLER://:9093{{ end }}
advertised.listeners=BROKER://{{ .host }}:9092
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
{{ include "minikafka.secretProvider" . }}
sasl.mechanism=SCRAM-SHA-512
sasl.username=admin
sasl.password=${dir:/etc/minikafka/sasl:password}
{{- end }}
{{ end }}
