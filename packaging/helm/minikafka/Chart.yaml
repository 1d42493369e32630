apiVersion: v2
name: minikafka
description: A Kafka-compatible cluster that explains why writes fail
type: application
version: 0.9.0
appVersion: 0.9.0
kubeVersion: ">=1.27.0-0"
