{{/*
Names, ids and addresses.

`helm upgrade --reuse-values` keeps the defaults of the installed chart. So a value that the schema does not require
may be absent, and all templates read it as in `(.Values.external).type`.
*/}}

{{/* Stands for the cluster in names, selectors and its id, so that one release can hold several. */}}
{{- define "minikafka.name" -}}
{{ .Values.fullnameOverride | default .Release.Name }}
{{- end }}

{{- define "minikafka.labels" -}}
app.kubernetes.io/name: minikafka
app.kubernetes.io/instance: {{ include "minikafka.name" . | quote }}
{{- end }}

{{/* The DNS domain of the pods. */}}
{{- define "minikafka.domain" -}}
{{ include "minikafka.name" . }}-nodes.{{ .Release.Namespace }}.svc.{{ .Values.clusterDomain }}
{{- end }}

{{- define "minikafka.clusterId" -}}
{{ .Values.clusterId | default (printf "%s/%s" .Release.Namespace (include "minikafka.name" .) | sha256sum | trunc 22) }}
{{- end }}

{{/*
The StatefulSets by component, as JSON. The first `voters` pods of each are controllers.

Combined nodes and further brokers share one set, because two sets roll at the same time and would stop two brokers.
*/}}
{{- define "minikafka.sets" -}}
{{- $voters := .Values.controllers.count }}
{{- $brokers := dict "name" (include "minikafka.name" .) "firstId" 0 "voters" $voters "pods" .Values.brokers }}
{{- $sets := dict "broker" $brokers }}
{{- if eq .Values.layout "separate" }}
  {{- $_ := set $brokers "voters" 0 }}
  {{- $name := printf "%s-controller" (include "minikafka.name" .) }}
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

{{/* The port of broker 0 for outside clients. */}}
{{- define "minikafka.firstPort" -}}
{{ .Values.external.firstPort | default 30092 }}
{{- end }}

{{/* What each broker advertises to outside clients, as a JSON list. */}}
{{- define "minikafka.externalAddresses" -}}
{{- $external := .Values.external }}
{{- /* The brackets are for IPv6. The node removes them from any address. */}}
{{- $host := $external.host | default (eq $external.type "PortForward" | ternary "localhost" "[${env:NODE_IP}]") }}
{{- $addresses := list }}
{{- range $id := until (int .Values.brokers.count) }}
  {{- $port := eq $external.type "LoadBalancer" | ternary 9094 (add (include "minikafka.firstPort" $) $id) }}
  {{- $addresses = append $addresses (printf "%s:%d" (replace "{id}" (toString $id) $host) $port) }}
{{- end }}
{{- $external.addresses | default $addresses | toJson }}
{{- end }}

{{/* Not empty if each broker advertises the address of its Kubernetes node. */}}
{{- define "minikafka.advertisesNodeIp" -}}
{{- with .Values.external }}
  {{- if and (eq (toString .type) "NodePort") (not .host) (not .addresses) }}true{{ end }}
{{- end }}
{{- end }}
