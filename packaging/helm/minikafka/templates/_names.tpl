{{/* Names, ids and addresses. */}}

{{- define "minikafka.labels" -}}
app.kubernetes.io/name: minikafka
app.kubernetes.io/instance: {{ quote .Release.Name }}
{{- end }}

{{/* The DNS domain of the pods. */}}
{{- define "minikafka.domain" -}}
{{ .Release.Name }}-nodes.{{ .Release.Namespace }}.svc.{{ .Values.clusterDomain }}
{{- end }}

{{- define "minikafka.clusterId" -}}
{{ .Values.clusterId | default (printf "%s/%s" .Release.Namespace .Release.Name | sha256sum | trunc 22) }}
{{- end }}

{{/*
The StatefulSets by component, as JSON. The first `voters` pods of each are controllers.

Combined nodes and further brokers share one set, because two sets roll at the same time and would stop two brokers.
*/}}
{{- define "minikafka.sets" -}}
{{- $voters := .Values.controllers.count }}
{{- $brokers := dict "name" .Release.Name "firstId" 0 "voters" $voters "pods" .Values.brokers }}
{{- $sets := dict "broker" $brokers }}
{{- if eq .Values.layout "separate" }}
  {{- $_ := set $brokers "voters" 0 }}
  {{- $name := printf "%s-controller" .Release.Name }}
  {{- $_ := set $sets "controller" (dict "name" $name "firstId" 1000 "voters" $voters "pods" .Values.controllers) }}
{{- end }}
{{- toJson $sets }}
{{- end }}

{{- define "minikafka.voters" -}}
{{- $voters := list }}
{{- $domain := include "minikafka.domain" . }}
{{- range $set := include "minikafka.sets" . | fromJson }}
  {{- range until (int $set.voters) }}
    {{- $voters = append $voters (printf "%d@%s-%d.%s:9093" (add $set.firstId .) $set.name . $domain) }}
  {{- end }}
{{- end }}
{{- join "," $voters }}
{{- end }}
