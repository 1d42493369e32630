{{- if eq (toString .Values.rackFrom) "nodeList" }}
{{- $files := dict }}
{{- range $node := (lookup "v1" "Node" "" "").items }}
  {{- with dig "metadata" "labels" "topology.kubernetes.io/zone" "" $node }}
    {{- $_ := set $files $node.metadata.name (printf "broker.rack=%s\n" .) }}
  {{- end }}
{{- end }}
{{- if not $files }}
  {{- fail (cat "rackFrom is nodeList, but Helm sees no node with the label topology.kubernetes.io/zone. Label the nodes."
    "`helm template` sees none without --dry-run=server: use rackFrom=podLabel there") }}
{{- end -}}
# The zone of each Kubernetes node. Before Kubernetes 1.35, a pod is told only its node's name.
apiVersion: v1
kind: ConfigMap
metadata:
  name: {{ include "minikafka.name" . }}-zones
  labels: {{- include "minikafka.labels" . | nindent 4 }}
data: {{ toJson $files }}
{{- end }}
