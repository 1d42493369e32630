{{- $values := .Values }}
{{- $repository := required "set image.repository to your image (see docs/operating/kubernetes.md)" $values.image.repository }}
{{- $annotations := dict "checksum/config" (include "minikafka.sharedProperties" . | sha256sum) }}
{{- if $values.metrics.annotations }}
  {{- $_ := set $annotations "prometheus.io/scrape" "true" }}
  {{- $_ := set $annotations "prometheus.io/port" "9644" }}
  {{- $_ := set $annotations "prometheus.io/scheme" (empty $values.tls.secretName | ternary "http" "https") }}
{{- end }}
{{- $secrets := dict }}
{{- range $name, $section := pick $values "tls" "sasl" }}
  {{- with $section.secretName }}{{ $_ := set $secrets $name . }}{{ end }}
{{- end }}

{{- range $component, $set := include "minikafka.sets" . | fromJson }}
{{- $labels := set (include "minikafka.labels" $ | fromYaml) "app.kubernetes.io/component" $component }}
{{- $selector := dict "matchLabels" $labels | toJson }}
---
apiVersion: apps/v1
kind: StatefulSet
metadata:
  name: {{ quote $set.name }}
  labels: {{ toJson $labels }}
spec:
  serviceName: {{ $.Release.Name }}-nodes
  replicas: {{ $set.pods.count }}
  # No pod becomes ready without a quorum, so all must start together. A rollout still replaces one at a time.
  podManagementPolicy: Parallel
  selector: {{ $selector }}
  template:
    metadata:
      labels: {{- merge (dict) $labels $values.podLabels | toYaml | nindent 8 }}
      annotations: {{- merge (dict) $annotations $values.podAnnotations | toYaml | nindent 8 }}
    spec:
      automountServiceAccountToken: false
      # A service named kafka would set KAFKA_PORT, which the node reads as a setting.
      enableServiceLinks: false
      terminationGracePeriodSeconds: {{ add $values.shutdown.safeWaitSeconds $values.shutdown.graceSeconds }}
      securityContext: {{ toJson $values.podSecurityContext }}
      {{- with $values.image.pullSecrets }}
      imagePullSecrets:
        {{- range . }}
        - name: {{ quote . }}
        {{- end }}
      {{- end }}
      {{- with $set.pods.nodeSelector }}
      nodeSelector: {{ toJson . }}
      {{- end }}
      {{- with $set.pods.tolerations }}
      tolerations: {{ toJson . }}
      {{- end }}
      affinity:
        podAntiAffinity:
          {{- if eq $values.spread "required" }}
          requiredDuringSchedulingIgnoredDuringExecution:
            - topologyKey: kubernetes.io/hostname
              labelSelector: {{ $selector }}
          {{- else }}
          preferredDuringSchedulingIgnoredDuringExecution:
            - weight: 100
              podAffinityTerm:
                topologyKey: kubernetes.io/hostname
                labelSelector: {{ $selector }}
          {{- end }}
      topologySpreadConstraints:
        - topologyKey: topology.kubernetes.io/zone
          maxSkew: 1
          whenUnsatisfiable: ScheduleAnyway
          labelSelector: {{ $selector }}
      containers:
        - name: minikafka
          image: {{ printf "%s:%s" $repository ($values.image.tag | default $.Chart.AppVersion) | quote }}
          imagePullPolicy: {{ $values.image.pullPolicy }}
          command: [/usr/bin/minikafka, container, --config, /etc/minikafka/config/$(POD_NAME).properties]
          env:
            - name: POD_NAME
              valueFrom:
                fieldRef: {fieldPath: metadata.name}
            {{- with $values.metrics.secretName }}
            - name: KAFKA_MINIKAFKA_HTTP_TOKEN
              valueFrom:
                secretKeyRef: {name: {{ quote . }}, key: token}
            {{- end }}
            {{- if eq $component "broker" }}
            - name: MINIKAFKA_BOOTSTRAP
              value: $(POD_NAME).{{ include "minikafka.domain" $ }}:9092
            - name: MINIKAFKA_COMMAND_CONFIG
              value: /etc/minikafka/config/client.properties
            {{- end }}
          ports:
            - {name: http, containerPort: 9644}
            {{- if eq $component "broker" }}
            - {name: kafka, containerPort: 9092}
            {{- end }}
            {{- if $set.voters }}
            - {name: controller, containerPort: 9093}
            {{- end }}
          startupProbe:
            httpGet: {port: http, path: /health/live}
            periodSeconds: 1
            timeoutSeconds: 5
            failureThreshold: 1800
          livenessProbe:
            httpGet: {port: http, path: /health/live}
            periodSeconds: 10
            timeoutSeconds: 5
            failureThreshold: 6
            # A node that does not respond would not respond to the preStop hook either.
            terminationGracePeriodSeconds: 5
          readinessProbe:
            httpGet: {port: http, path: /health/ready}
            periodSeconds: 2
            timeoutSeconds: 5
          lifecycle:
            # A broker is ready before it is in sync, so readiness alone would let a rollout go on too early.
            preStop:
              exec:
                command: [/usr/bin/minikafka, wait, safe-to-stop, --at, "9644", --accept-permanent,
                  --timeout, {{ $values.shutdown.safeWaitSeconds }}s]
          terminationMessagePolicy: FallbackToLogsOnError
          resources: {{ toJson $set.pods.resources }}
          securityContext:
            allowPrivilegeEscalation: false
            readOnlyRootFilesystem: true
            capabilities: {drop: [ALL]}
          volumeMounts:
            - {name: data, mountPath: /var/lib/kafka/data}
            - {name: config, mountPath: /etc/minikafka/config, readOnly: true}
            {{- range $name, $_ := $secrets }}
            - {name: {{ $name }}, mountPath: /etc/minikafka/{{ $name }}, readOnly: true}
            {{- end }}
      volumes:
        - name: config
          configMap: {name: {{ quote $.Release.Name }}}
        {{- range $name, $secret := $secrets }}
        - name: {{ $name }}
          secret: {secretName: {{ quote $secret }}, defaultMode: 0440}
        {{- end }}
  volumeClaimTemplates:
    - metadata:
        name: data
      spec:
        accessModes: [ReadWriteOnce]
        {{- with $set.pods.storage.className }}
        storageClassName: {{ quote . }}
        {{- end }}
        resources:
          requests: {storage: {{ quote $set.pods.storage.size }}}
{{- end }}
