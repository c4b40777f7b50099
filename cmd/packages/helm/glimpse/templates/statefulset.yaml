{{- include "glimpse.checkVolumes" . }}
{{- include "glimpse.checkReadyPods" . }}
apiVersion: apps/v1
kind: StatefulSet
metadata:
  {{- include "glimpse.metadata" . | nindent 2 }}
  annotations: {checksum/pods: "{{ include "glimpse.podTemplate" . | sha256sum }}"}
spec:
  serviceName: {{ .Release.Name }}
  replicas: {{ .Values.replicaCount }}
  podManagementPolicy: Parallel
  selector: {matchLabels: {glimpse-release: {{ .Release.Name }}}}
  {{- if .Values.persistence.enabled }}
  volumeClaimTemplates:
    - metadata: {name: data, labels: {glimpse-release: {{ .Release.Name }}}}
      spec:
        accessModes: [ReadWriteOnce]
        {{- with .Values.persistence.storageClass }}
        storageClassName: {{ . }}
        {{- end }}
        resources: {requests: {storage: {{ .Values.persistence.size }}}}
  {{- end }}
  template: {{- include "glimpse.podTemplate" . }}

{{- define "glimpse.podTemplate" }}
    {{- $clustered := include "glimpse.isCluster" . }}
    {{- $clusterSecret := .Values.clusterSecret | default (printf "%s-cluster" .Release.Name) }}
    metadata:
      labels: {glimpse-release: {{ .Release.Name }}}
      annotations: {checksum/config: "{{ include "glimpse.config" . | sha256sum }}"}
    spec:
      {{- include "glimpse.pod" . | nindent 6 }}
      {{- if not .Values.pod.topologySpreadConstraints }}
      topologySpreadConstraints:
        {{- range list "topology.kubernetes.io/zone" "kubernetes.io/hostname" }}
        - {topologyKey: {{ . }}, maxSkew: 1, whenUnsatisfiable: ScheduleAnyway, labelSelector: {matchLabels: {glimpse-release: {{ $.Release.Name }}}}}
        {{- end }}
      {{- end }}
      {{- if or $clustered .Values.glanceSecret }}
      initContainers:
        {{- if .Values.glanceSecret }}
        - name: adopt # converts the configuration of Glance
          {{- include "glimpse.container" . | nindent 10 }}
          command:
            - /usr/bin/glimpse
            - adopt
            - --unattended
            - --output=/etc/glimpse/glimpse.yaml
            {{- range $section, $keys := include "glimpse.config" . | fromYaml }}
            - {{ printf "--set=%s=%s" $section (toJson $keys) | toJson }}
            {{- end }}
            {{- if .Values.glanceSources }}
            - --config-dir=/etc/glance.conf.d
            {{- end }}
            - /etc/glance/glance-api.conf
          volumeMounts: {{- include "glimpse.mounts" . | nindent 12 }}
        {{- end }}
        {{- if $clustered }}
        - name: certificate # only this container can read the key of the CA
          {{- include "glimpse.container" . | nindent 10 }}
          command: [/usr/bin/glimpse, cluster, cert, --ca=/run/secrets/ca/ca.pem, --ca-key=/run/secrets/ca/ca-key.pem]
          volumeMounts:
            {{- include "glimpse.mounts" . | nindent 12 }}
            - {name: ca, mountPath: /run/secrets/ca}
        {{- end }}
      {{- end }}
      containers:
        - name: glimpse
          {{- include "glimpse.container" . | nindent 10 }}
          command: [/usr/bin/glimpse, serve]
          ports:
            - {name: api, containerPort: {{ include "glimpse.plainPort" . }}}
            - {name: monitoring, containerPort: 9295}
            {{- if (.Values.tls).secret }}
            - {name: https, containerPort: {{ include "glimpse.tlsPort" . }}}
            {{- end }}
          # The first start may create tables and check a large disk cache.
          startupProbe: {httpGet: {path: /livez, port: monitoring}, periodSeconds: 2, failureThreshold: 300}
          # Nothing outside the process changes this answer, so an outage of the database restarts no node.
          livenessProbe: {httpGet: {path: /livez, port: monitoring}, timeoutSeconds: 5, failureThreshold: 6}
          # After SIGTERM, the node answers 503 here, and accepts connections for limits.shutdown_delay.
          readinessProbe: {httpGet: {path: /readyz, port: monitoring}, periodSeconds: 3, timeoutSeconds: 5, failureThreshold: 2}
          volumeMounts: {{- include "glimpse.mounts" . | nindent 12 }}
      volumes:
        - {name: tmp, emptyDir: {}}
        {{- if not .Values.persistence.enabled }}
        - {name: data, emptyDir: {}}
        {{- end }}
        {{- if .Values.glanceSecret }}
        - {name: config, emptyDir: {medium: Memory}}
        - {name: glance, secret: {secretName: {{ .Values.glanceSecret }}, defaultMode: 0440}}
        {{- with .Values.glanceSources }}
        - name: glance-sources
          projected:
            defaultMode: 0440
            sources: {{- toYaml . | nindent 14 }}
        {{- end }}
        {{- else }}
        - {name: config, secret: {secretName: {{ .Release.Name }}, defaultMode: 0440}}
        {{- end }}
        {{- if $clustered }}
        - {name: gossip, secret: {secretName: {{ $clusterSecret }}, defaultMode: 0440, items: [{key: gossip.keys, path: gossip.keys}, {key: ca.pem, path: ca.pem}]}}
        - {name: ca, secret: {secretName: {{ $clusterSecret }}, defaultMode: 0440, items: [{key: ca.pem, path: ca.pem}, {key: ca-key.pem, path: ca-key.pem}]}}
        {{- end }}
        {{- with (.Values.tls).secret }}
        - {name: api-tls, secret: {secretName: {{ . }}, defaultMode: 0440}}
        {{- end }}
        {{- with .Values.extraVolumes }}
        {{- toYaml . | nindent 8 }}
        {{- end }}
{{- end }}
