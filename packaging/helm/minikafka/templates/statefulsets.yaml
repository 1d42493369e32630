{{- $values := .Values }}
{{- $cluster := include "minikafka.name" . }}
{{- $repository := required "set image.repository to your image (see docs/operating/kubernetes.md)" $values.image.repository }}
{{- $image := printf "%s:%s" $repository ($values.image.tag | default .Chart.AppVersion) }}
{{- $restricted := dict "allowPrivilegeEscalation" false "readOnlyRootFilesystem" true
  "capabilities" (dict "drop" (list "ALL")) }}
{{- $annotations := dict "checksum/config" (include "minikafka.sharedProperties" . | sha256sum) }}
{{- with $values.external }}
  {{- if .type }}
    {{- $addressing := list .type (include "minikafka.firstPort" $) .host .addresses | compact }}
    {{- $_ := set $annotations "checksum/external" (toJson $addressing | sha256sum) }}
  {{- end }}
{{- end }}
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
{{- $rackFrom := "" }}
{{- if and (eq $component "broker") (not $values.maintenanceImage) }}
  {{- $rackFrom = $values.rackFrom | default "" }}
{{- end }}
---
apiVersion: apps/v1
kind: StatefulSet
metadata:
  name: {{ quote $set.name }}
  labels: {{ toJson $labels }}
  {{- if $values.maintenanceImage }}
  annotations: {minikafka/maintenance: "true"}
  {{- end }}
spec:
  serviceName: {{ $cluster }}-nodes
  replicas: {{ $set.pods.count }}
  # No pod becomes ready without a quorum, so all must start together. A rollout still replaces one at a time.
  podManagementPolicy: Parallel
  selector: {{ $selector }}
  template:
    metadata:
      labels: {{- merge (dict) $labels ($values.podLabels | default dict) | toYaml | nindent 8 }}
      annotations: {{- merge (dict) $annotations ($values.podAnnotations | default dict) | toYaml | nindent 8 }}
    spec:
      {{- with $values.serviceAccountName }}
      serviceAccountName: {{ quote . }}
      {{- end }}
      {{- with $values.priorityClassName }}
      priorityClassName: {{ quote . }}
      {{- end }}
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
        {{- if $rackFrom }}
        nodeAffinity:
          requiredDuringSchedulingIgnoredDuringExecution:
            nodeSelectorTerms:
              - matchExpressions: [{key: topology.kubernetes.io/zone, operator: Exists}]
        {{- end }}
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
      {{- if $rackFrom }}
      # A broker without its zone would start, and count as a further rack.
      initContainers:
        - name: require-zone
          image: {{ quote $image }}
          imagePullPolicy: {{ $values.image.pullPolicy }}
          terminationMessagePolicy: FallbackToLogsOnError
          resources: {{ toJson $set.pods.resources }}
          securityContext: {{ toJson $restricted }}
          {{- if eq $rackFrom "nodeList" }}
          # The error for a missing file quotes this path.
          command: [/usr/bin/minikafka, container, --print, --config, /zones-at-last-helm-upgrade/$(NODE_NAME)]
          env:
            - name: NODE_NAME
              valueFrom:
                fieldRef: {fieldPath: spec.nodeName}
          volumeMounts:
            - {name: zones, mountPath: /zones-at-last-helm-upgrade, readOnly: true}
          {{- else }}
          command: [/usr/bin/minikafka, --version]
          env:
            - name: ZONE_LABEL_OF_POD
              valueFrom:
                fieldRef: {fieldPath: "metadata.labels['topology.kubernetes.io/zone']"}
          # The kubelet refuses an empty variable here, and names it.
          volumeMounts:
            - {name: zones, mountPath: /zone, subPathExpr: $(ZONE_LABEL_OF_POD)}
          {{- end }}
      {{- end }}
      containers:
        - name: minikafka
          {{- if $values.maintenanceImage }}
          image: {{ quote $values.maintenanceImage }}
          imagePullPolicy: {{ $values.image.pullPolicy }}
          # Process 1 ignores a signal for which it has no handler.
          command: [sh, -c, "trap 'exit 0' TERM; sleep 2147483647 & wait"]
          workingDir: /var/lib/kafka/data
          {{- else }}
          image: {{ quote $image }}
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
            {{- if include "minikafka.advertisesNodeIp" $ }}
            - name: NODE_IP
              valueFrom:
                fieldRef: {fieldPath: status.hostIP}
            {{- end }}
            {{- end }}
            {{- if eq $rackFrom "nodeList" }}
            - name: NODE_NAME
              valueFrom:
                fieldRef: {fieldPath: spec.nodeName}
            - name: KAFKA_BROKER_RACK
              value: ${file:/etc/minikafka/zones/$(NODE_NAME):broker.rack}
            {{- else if $rackFrom }}
            - name: KAFKA_BROKER_RACK
              valueFrom:
                fieldRef: {fieldPath: "metadata.labels['topology.kubernetes.io/zone']"}
            {{- end }}
          ports:
            - {name: http, containerPort: 9644}
            {{- if eq $component "broker" }}
            - {name: kafka, containerPort: 9092}
            {{- if ($values.external).type }}
            - {name: external, containerPort: 9094}
            {{- end }}
            {{- end }}
            {{- if $set.voters }}
            - {name: controller, containerPort: 9093}
            {{- end }}
          # A node that waits for a quorum is live, so these two probes leave it running.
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
                command: [/usr/bin/minikafka, wait, safe-to-stop, --at, "9644", --accept-permanent, --lease,
                  --timeout, {{ $values.shutdown.safeWaitSeconds }}s]
          {{- end }}
          terminationMessagePolicy: FallbackToLogsOnError
          resources: {{ toJson $set.pods.resources }}
          securityContext: {{ toJson $restricted }}
          volumeMounts:
            - {name: data, mountPath: /var/lib/kafka/data}
            - {name: config, mountPath: /etc/minikafka/config, readOnly: true}
            {{- range $name, $_ := $secrets }}
            - {name: {{ $name }}, mountPath: /etc/minikafka/{{ $name }}, readOnly: true}
            {{- end }}
            {{- if eq $rackFrom "nodeList" }}
            - {name: zones, mountPath: /etc/minikafka/zones, readOnly: true}
            {{- end }}
            {{- range $values.extraVolumeMounts }}
            - {{ toJson . }}
            {{- end }}
      volumes:
        - name: config
          configMap: {name: {{ quote $cluster }}}
        {{- range $name, $secret := $secrets }}
        - name: {{ $name }}
          secret: {secretName: {{ quote $secret }}, defaultMode: 0440}
        {{- end }}
        {{- if eq $rackFrom "nodeList" }}
        - name: zones
          configMap: {name: {{ $cluster }}-zones}
        {{- else if $rackFrom }}
        - name: zones
          emptyDir: {}
        {{- end }}
        {{- range $values.extraVolumes }}
        - {{ toJson . }}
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
