{{/* The checks that values.schema.json cannot express or explain. */}}

{{- define "minikafka.checkValues" -}}
{{- $config := include "minikafka.config" . | fromJson }}
{{- $name := include "minikafka.name" . }}
{{- if not (regexMatch "^[a-z]([a-z0-9-]{0,39}[a-z0-9])?$" $name) }}
  {{- fail (cat (quote $name) "becomes a host name: as the release's name or fullnameOverride, use at most 41 lower-case"
    "letters, digits and inner hyphens, a letter first") }}
{{- end }}
{{- $brokers := int .Values.brokers.count }}
{{- if and (eq .Values.layout "combined") (lt $brokers (int .Values.controllers.count)) }}
  {{- fail (cat "brokers.count is" $brokers "but must be at least controllers.count in the combined layout") }}
{{- end }}
{{- if lt $brokers (int (get $config "default.replication.factor")) }}
  {{- fail (cat "brokers.count is" $brokers "so lower default.replication.factor in config to at most that") }}
{{- end }}
{{- if kindIs "invalid" .Values.config }}
  {{- fail "an empty `config:` would remove the chart's replication settings. Delete the line, or write `config: {}`" }}
{{- end }}
{{- if and .Values.sasl.secretName (not .Values.tls.secretName) }}
  {{- fail "sasl.secretName needs tls.secretName, because nodes authenticate each other with certificates" }}
{{- end }}
{{- if and .Values.tls.secretName (not .Values.tls.subject) }}
  {{- fail "set tls.subject to the subject of tls.crt, such as CN=kafka, so that nodes accept a renewed certificate" }}
{{- end }}
{{- if and (or .Values.tls.secretName (get $config "authorizer.class.name")) (not .Values.metrics.secretName) }}
  {{- fail "set metrics.secretName: without a token, a secured pod cannot ask its node whether it is safe to stop" }}
{{- end }}
{{- $reserved := list "node.id" "broker.id" "process.roles" "listeners" "advertised.listeners" "log.dir"
  "metadata.log.dir" "controller.quorum.bootstrap.servers" "minikafka.http.token" }}
{{- range include "minikafka.chartProperties" . | splitList "\n" }}
  {{- $reserved = append $reserved (splitList "=" . | first) }}
{{- end }}
{{- if .Values.rackFrom }}
  {{- $reserved = append $reserved "broker.rack" }}
{{- end }}
{{- range without $reserved "super.users" "sasl.enabled.mechanisms" }}
  {{- if hasKey $config . }}
    {{- fail (printf "remove %s from config: the chart derives it from the other values" .) }}
  {{- end }}
{{- end }}
{{- if (.Values.external).type }}
  {{- include "minikafka.checkExternal" . }}
{{- end }}
{{- include "minikafka.checkVolumes" . }}
{{- end }}

{{- define "minikafka.checkExternal" -}}
{{- $external := .Values.external }}
{{- $isBalanced := eq $external.type "LoadBalancer" }}
{{- if and $external.host $external.addresses }}
  {{- fail "external.addresses replaces external.host: set only one of them" }}
{{- end }}
{{- if and $isBalanced (not $external.host) (not $external.addresses) }}
  {{- fail "brokers must know their load balancers: set external.host, such as kafka-{id}.example.com, or external.addresses" }}
{{- end }}
{{- if and $external.sourceRanges (not $isBalanced) }}
  {{- fail (cat "external.sourceRanges cannot restrict a" $external.type "so remove it, or set external.type=LoadBalancer") }}
{{- end }}
{{- $needsCertificates := and .Values.tls.secretName (include "minikafka.config" . | contains `ssl.client.auth":"required"`) }}
{{- if and $isBalanced (not (or $external.sourceRanges .Values.sasl.secretName $needsCertificates)) }}
  {{- fail (cat "without SASL or client certificates, anyone who reaches a load balancer can read and delete all data."
    "Set sasl.secretName, or list the clients' networks in external.sourceRanges, where 0.0.0.0/0 admits everyone") }}
{{- end }}
{{- if and .Values.tls.secretName (include "minikafka.advertisesNodeIp" .) }}
  {{- fail "set external.host to a name in tls.crt, because clients could not verify the address of a Kubernetes node" }}
{{- end }}
{{- $addresses := include "minikafka.externalAddresses" . | fromJsonArray }}
{{- if lt (len $addresses) (int .Values.brokers.count) }}
  {{- fail (cat "external.addresses has no entry for broker" (len $addresses) "so add a HOST:PORT for each broker") }}
{{- end }}
{{- range $id, $address := $addresses }}
  {{- $isWellFormed := regexMatch `^([A-Za-z0-9._-]+|\[[0-9A-Fa-f:.]+\]):[0-9]+$` $address }}
  {{- if not (or $isWellFormed (include "minikafka.advertisesNodeIp" $)) }}
    {{- fail (cat "broker" $id "would advertise" (quote $address) "which is not HOST:PORT. Write external.host as"
      "kafka-{id}.example.com, or an entry of external.addresses as kafka.example.com:9094, with brackets for IPv6") }}
  {{- end }}
  {{- $port := splitList ":" $address | last | atoi }}
  {{- if or (lt $port 1) (gt $port 65535) }}
    {{- fail (cat "broker" $id "would advertise port" $port "so use 1 to 65535 in external.firstPort or external.addresses") }}
  {{- end }}
  {{- if has $address (slice $addresses 0 $id) }}
    {{- fail (cat "two brokers would advertise" $address "so put {id} in external.host, or list distinct external.addresses") }}
  {{- end }}
{{- end }}
{{- end }}

{{- define "minikafka.checkVolumes" -}}
{{- $names := list }}
{{- range .Values.extraVolumes }}
  {{- if has .name (concat $names (list "data" "config" "tls" "sasl" "zones")) }}
    {{- fail (printf "rename %q in extraVolumes: the chart or another entry uses that name" .name) }}
  {{- end }}
  {{- $names = append $names .name }}
{{- end }}
{{- range .Values.extraVolumeMounts }}
  {{- if not (has .name $names) }}
    {{- fail (printf "extraVolumeMounts names the volume %q: add it to extraVolumes" .name) }}
  {{- end }}
  {{- if regexMatch "^/(var/lib/kafka/data|etc/minikafka/(config|tls|sasl|zones))(/|$)" (clean .mountPath) }}
    {{- fail (printf "choose another mountPath than %q in extraVolumeMounts: it would hide the node's files" .mountPath) }}
  {{- end }}
{{- end }}
{{- end }}
