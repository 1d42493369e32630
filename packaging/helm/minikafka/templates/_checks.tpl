{{/* The checks that values.schema.json cannot express or explain. */}}

{{- define "minikafka.checkValues" -}}
{{- if not (regexMatch "^[a-z][a-z0-9-]{0,40}$" .Release.Name) }}
  {{- fail "the release's name becomes a host name: use at most 41 letters, digits and hyphens, a letter first" }}
{{- end }}
{{- $brokers := int .Values.brokers.count }}
{{- if and (eq .Values.layout "combined") (lt $brokers (int .Values.controllers.count)) }}
  {{- fail (cat "brokers.count is" $brokers "but must be at least controllers.count in the combined layout") }}
{{- end }}
{{- if lt $brokers (int (get .Values.config "default.replication.factor")) }}
  {{- fail (cat "brokers.count is" $brokers "so lower default.replication.factor in config to at most that") }}
{{- end }}
{{- if and .Values.sasl.secretName (not .Values.tls.secretName) }}
  {{- fail "sasl.secretName needs tls.secretName, because nodes authenticate each other with certificates" }}
{{- end }}
{{- if and .Values.tls.secretName (not .Values.tls.subject) }}
  {{- fail "set tls.subject to the subject of tls.crt, such as CN=kafka, so that nodes accept a renewed certificate" }}
{{- end }}
{{- if and (or .Values.tls.secretName (get .Values.config "authorizer.class.name")) (not .Values.metrics.secretName) }}
  {{- fail "set metrics.secretName: without a token, a secured pod cannot ask its node whether it is safe to stop" }}
{{- end }}
{{- $reserved := list "node.id" "broker.id" "process.roles" "listeners" "advertised.listeners" "log.dir"
  "metadata.log.dir" "controller.quorum.bootstrap.servers" "minikafka.http.token" }}
{{- range include "minikafka.chartProperties" . | splitList "\n" }}
  {{- $reserved = append $reserved (splitList "=" . | first) }}
{{- end }}
{{- range without $reserved "super.users" "sasl.enabled.mechanisms" }}
  {{- if hasKey $.Values.config . }}
    {{- fail (printf "remove %s from config: the chart derives it from the other values" .) }}
  {{- end }}
{{- end }}
{{- end }}

{{/* What an upgrade must not change, as YAML. */}}
{{- define "minikafka.fixed" -}}
voters: {{ include "minikafka.voters" . | quote }}
clusterId: {{ include "minikafka.clusterId" . | quote }}
protocol: {{ include "minikafka.protocol" . }}
{{- end }}

{{- define "minikafka.checkUpgrade" -}}
{{- $reasons := dict
  "voters" "the controllers have stored them. Keep layout, controllers.count and clusterDomain"
  "clusterId" "every node would refuse its volume. Keep clusterId"
  "protocol" "TLS and SASL cannot be turned on or off in a rollout. Keep tls.secretName and sasl.secretName" }}
{{- $wanted := include "minikafka.fixed" . | fromYaml }}
{{- $installed := lookup "v1" "ConfigMap" .Release.Namespace .Release.Name | dig "data" "fixed.yaml" "" | fromYaml }}
{{- range $name, $old := $installed }}
  {{- $new := get $wanted $name }}
  {{- if ne $old $new }}
    {{- fail (printf "cannot change the %s from %s to %s: %s as installed" $name $old $new (get $reasons $name)) }}
  {{- end }}
{{- end }}
{{- end }}
