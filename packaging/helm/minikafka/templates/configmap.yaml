{{- include "minikafka.checkValues" . }}
{{- include "minikafka.checkUpgrade" . }}
{{- $shared := include "minikafka.sharedProperties" . -}}
# One file for each pod, because the slim image has no shell that could derive an id and roles from the pod's name.
apiVersion: v1
kind: ConfigMap
metadata:
  name: {{ quote .Release.Name }}
  labels: {{- include "minikafka.labels" . | nindent 4 }}
data:
  fixed.yaml: {{ include "minikafka.fixed" . | quote }}
  client.properties: {{ include "minikafka.clientProperties" . | quote }}
{{- range $component, $set := include "minikafka.sets" . | fromJson }}
  {{- range until (int $set.pods.count) }}
  {{- $name := printf "%s-%d" $set.name . }}
  {{- $pod := dict "id" (add $set.firstId .) "host" (printf "%s.%s" $name (include "minikafka.domain" $))
    "isBroker" (eq $component "broker") "isVoter" (lt . (int $set.voters)) }}
  {{ $name }}.properties: {{ print (include "minikafka.podProperties" $pod) $shared | quote }}
  {{- end }}
{{- end }}
