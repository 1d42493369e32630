{{- include "minikafka.checkValues" . }}
{{- include "minikafka.checkUpgrade" . }}
{{- $externalAddresses := list }}
{{- if (.Values.external).type }}
  {{- $externalAddresses = include "minikafka.externalAddresses" . | fromJsonArray }}
{{- end }}
{{- $shared := include "minikafka.sharedProperties" . -}}
# One file for each pod, because the slim image has no shell that could derive an id and roles from the pod's name.
apiVersion: v1
kind: ConfigMap
metadata:
  name: {{ include "minikafka.name" . | quote }}
  labels: {{- include "minikafka.labels" . | nindent 4 }}
data:
  fixed.yaml: {{ include "minikafka.fixed" . | quote }}
  chart-path: {{ include "minikafka.chartPath" . | quote }}
  guards-scale-down: {{ include "minikafka.guardsScaleDown" . | quote }}
  client.properties: {{ include "minikafka.clientProperties" . | quote }}
{{- range $component, $set := include "minikafka.sets" . | fromJson }}
  {{- range until (int $set.pods.count) }}
  {{- $name := printf "%s-%d" $set.name . }}
  {{- $pod := dict "id" (add $set.firstId .) "host" (printf "%s.%s" $name (include "minikafka.domain" $))
    "isBroker" (eq $component "broker") "isVoter" (lt . (int $set.voters)) }}
  {{- if and $pod.isBroker $externalAddresses }}
    {{- $_ := set $pod "externalListener" (eq $.Values.external.type "PortForward" | ternary "127.0.0.1:9094" ":9094") }}
    {{- $_ := set $pod "externalAddress" (index $externalAddresses .) }}
  {{- end }}
  {{ $name }}.properties: {{ print (include "minikafka.podProperties" $pod) $shared | quote }}
  {{- end }}
{{- end }}
