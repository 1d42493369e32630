# The bootstrap address of clients.
apiVersion: v1
kind: Service
metadata:
  name: {{ include "minikafka.name" . | quote }}
  labels: {{- include "minikafka.labels" . | nindent 4 }}
spec:
  selector: {{- include "minikafka.labels" . | nindent 4 }}
    app.kubernetes.io/component: broker
  ports:
    - {name: kafka, port: 9092}
---
# The names of the pods.
apiVersion: v1
kind: Service
metadata:
  name: {{ include "minikafka.name" . }}-nodes
  labels: {{- include "minikafka.labels" . | nindent 4 }}
spec:
  clusterIP: None
  # Nodes must find each other to become ready, and a deleted pod serves until it is safe to stop.
  publishNotReadyAddresses: true
  selector: {{- include "minikafka.labels" . | nindent 4 }}
  ports:
    - {name: kafka, port: 9092}
    - {name: controller, port: 9093}
    - {name: http, port: 9644}
{{- $external := .Values.external | default dict }}
{{- if has $external.type (list "NodePort" "LoadBalancer") }}
{{- range $id := until (int .Values.brokers.count) }}
{{- $pod := printf "%s-%d" (include "minikafka.name" $) $id }}
---
# One broker, for clients outside Kubernetes.
apiVersion: v1
kind: Service
metadata:
  name: {{ $pod }}-external
  labels: {{- include "minikafka.labels" $ | nindent 4 }}
  {{- with $external.annotations }}
  annotations: {{ toJson . | replace "{id}" (toString $id) }}
  {{- end }}
spec:
  type: {{ $external.type }}
  {{- with $external.sourceRanges }}
  loadBalancerSourceRanges: {{ toJson . }}
  {{- end }}
  # A deleted pod leads its partitions until it is safe to stop.
  publishNotReadyAddresses: true
  selector: {{- include "minikafka.labels" $ | nindent 4 }}
    statefulset.kubernetes.io/pod-name: {{ $pod }}
  ports:
    - name: external
      port: 9094
      {{- if eq $external.type "NodePort" }}
      nodePort: {{ add (include "minikafka.firstPort" $) $id }}
      {{- end }}
{{- end }}
{{- end }}
