{{- range $component, $set := include "minikafka.sets" . | fromJson }}
---
apiVersion: policy/v1
kind: PodDisruptionBudget
metadata:
  name: {{ quote $set.name }}
  labels: {{- include "minikafka.labels" $ | nindent 4 }}
spec:
  maxUnavailable: 1
  selector:
    matchLabels: {{- include "minikafka.labels" $ | nindent 6 }}
      app.kubernetes.io/component: {{ $component }}
{{- end }}
