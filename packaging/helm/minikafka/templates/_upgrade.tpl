{{/* The checks that compare with the installed cluster. `helm template` and `helm rollback` skip them. */}}

{{/* The installed ConfigMap as JSON, which is empty for a new cluster. */}}
{{- define "minikafka.installed" -}}
{{ lookup "v1" "ConfigMap" .Release.Namespace (include "minikafka.name" .) | toJson }}
{{- end }}

{{/* What an upgrade must not change, as YAML. */}}
{{- define "minikafka.fixed" -}}
voters: {{ include "minikafka.voters" . | quote }}
clusterId: {{ include "minikafka.clusterId" . | quote }}
protocol: {{ include "minikafka.protocol" . }}
{{- end }}

{{- define "minikafka.checkUpgrade" -}}
{{- include "minikafka.checkFixed" . }}
{{- include "minikafka.checkName" . }}
{{- include "minikafka.checkScaleDown" . }}
{{- include "minikafka.checkMaintenance" . }}
{{- end }}

{{- define "minikafka.checkFixed" -}}
{{- $reasons := dict
  "voters" "the chart cannot add, remove or rename controllers. Keep layout, controllers.count and clusterDomain"
  "clusterId" "every node would refuse its volume. Keep clusterId"
  "protocol" "TLS and SASL cannot be turned on or off in a rollout. Keep tls.secretName and sasl.secretName" }}
{{- $wanted := include "minikafka.fixed" . | fromYaml }}
{{- $installed := include "minikafka.installed" . | fromJson | dig "data" "fixed.yaml" "" | fromYaml }}
{{- range $name, $old := $installed }}
  {{- $new := get $wanted $name }}
  {{- if ne $old $new }}
    {{- fail (printf "cannot change the %s from %s to %s: %s as installed" $name $old $new (get $reasons $name)) }}
  {{- end }}
{{- end }}
{{- end }}

{{/* Tells the clusters of one release apart: "." for the release's own chart, or "./charts/ALIAS". */}}
{{- define "minikafka.chartPath" -}}
{{ regexReplaceAll "^[^/]*" (dir .Template.BasePath) "." }}
{{- end }}

{{/* Under another name, an upgrade would replace the cluster by an empty one. */}}
{{- define "minikafka.checkName" -}}
{{- if and .Release.IsUpgrade (not (include "minikafka.installed" . | fromJson)) }}
  {{- $path := include "minikafka.chartPath" . }}
  {{- range (lookup "v1" "ConfigMap" .Release.Namespace "").items }}
    {{- $isOfRelease := dig "metadata" "annotations" "meta.helm.sh/release-name" "" . | eq $.Release.Name }}
    {{- /* The chart of 0.3.0 stored no path, and a release could hold it only once. */}}
    {{- if and $isOfRelease (dig "data" "fixed.yaml" "" .) (dig "data" "chart-path" $path . | eq $path) }}
      {{- fail (cat "cannot change the name from" .metadata.name "to" (include "minikafka.name" $)
        "because the pods would get empty volumes. Keep fullnameOverride as installed."
        "If you are adding a second cluster, first upgrade without it") }}
    {{- end }}
  {{- end }}
{{- end }}
{{- end }}

{{/* "true" or "false". Without the value, a new cluster is guarded and an installed one stays as it is. */}}
{{- define "minikafka.guardsScaleDown" -}}
{{- $installed := include "minikafka.installed" . | fromJson }}
{{- if kindIs "bool" (.Values.scaleDown).guard }}
  {{- .Values.scaleDown.guard }}
{{- else }}
  {{- dig "data" "guards-scale-down" (empty $installed) $installed }}
{{- end }}
{{- end }}

{{/*
A confirmation names the new count and the ConfigMap's version, which changes with the count and never repeats.
With the counts alone, one left in a values file would cover the last step of 5, 3, 5, 3.
*/}}
{{- define "minikafka.checkScaleDown" -}}
{{- $name := include "minikafka.name" . }}
{{- $installed := include "minikafka.installed" . | fromJson }}
{{- $files := $installed.data | default dict }}
{{- $count := int .Values.brokers.count }}
{{- $leaving := list }}
{{- range untilStep $count (len $files) 1 }}
  {{- if hasKey $files (printf "%s-%d.properties" $name .) }}
    {{- $leaving = append $leaving . }}
  {{- end }}
{{- end }}
{{- if and $leaving (eq (include "minikafka.guardsScaleDown" .) "true") }}
  {{- $before := add $count (len $leaving) }}
  {{- $confirmation := printf "%d@%s" $count $installed.metadata.resourceVersion }}
  {{- if ne (toString (.Values.scaleDown).drained) $confirmation }}
    {{- fail (cat (printf "brokers.count would fall from %d to %d, which stops brokers that may hold replicas." $before $count)
      (printf "To keep them, set brokers.count=%d. To remove them, run" $before)
      (printf "`kubectl exec -n %s %s-0 -- minikafka cluster drain %s`" .Release.Namespace $name (join " " $leaving))
      (printf "and then set scaleDown.drained=%s" $confirmation)) }}
  {{- end }}
{{- end }}
{{- end }}

{{/* A rollout into maintenance would stop a serving cluster, and one out of it would halt at the first pod. */}}
{{- define "minikafka.checkMaintenance" -}}
{{- range $set := include "minikafka.sets" . | fromJson }}
  {{- with lookup "apps/v1" "StatefulSet" $.Release.Namespace $set.name }}
    {{- if ne (dig "metadata" "annotations" "minikafka/maintenance" "" . | empty) (empty $.Values.maintenanceImage) }}
      {{- fail (cat "cannot set or clear maintenanceImage while the StatefulSet" $set.name "exists, because all pods"
        "must change together. Follow \"Work on the volumes\" in docs/operating/kubernetes.md") }}
    {{- end }}
  {{- end }}
{{- end }}
{{- end }}

{{/* Not empty if this upgrade changes min.insync.replicas, which only a new cluster takes from its files. */}}
{{- define "minikafka.changesMinIsr" -}}
{{- $line := "(?m)^min\\.insync\\.replicas=.*" }}
{{- $file := printf "%s-0.properties" (include "minikafka.name" .) }}
{{- with include "minikafka.installed" . | fromJson | dig "data" $file "" }}
  {{- if ne (regexFind $line .) (include "minikafka.sharedProperties" $ | regexFind $line) }}true{{ end }}
{{- end }}
{{- end }}
