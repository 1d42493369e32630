# The bootstrap address of clients.
apiVersion: v1
kind: Service
metadata:
  name: {{ quote .Release.Name }}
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
  name: {{ .Release.Name }}-nodes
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
