{{- define "glimpse.metadata" -}}
name: {{ .Release.Name }}
labels: {glimpse-release: {{ .Release.Name }}}
{{- end -}}

{{/* The keys of glimpse.yaml that the chart sets. Those in values.config win. */}}
{{- define "glimpse.config" -}}
{{- $defaults := include "glimpse.defaults" . | fromYaml -}}
{{- mergeOverwrite $defaults .Values.config | toYaml -}}
{{- end -}}

{{- define "glimpse.defaults" -}}
data_dir: /var/lib/glimpse
listen: {api: "0.0.0.0:9292", peer: "0.0.0.0:9293", gossip: "0.0.0.0:7946", monitoring: "0.0.0.0:9295"}
limits: {shutdown_delay: 10s}
log: {format: json}
cache: {disk: {size: {{ .Values.persistence.size }}B}}
{{- if gt (int .Values.replicaCount) 1 }}
cluster:
  label: {{ .Release.Name }}.{{ .Release.Namespace }}
  keyring_file: /run/secrets/gossip/gossip.keys
  tls: {ca: /run/secrets/gossip/ca.pem, cert: /var/lib/glimpse/node.pem, key: /var/lib/glimpse/node-key.pem}
{{- end }}
{{- end -}}

{{/* The common part of all containers. */}}
{{- define "glimpse.container" -}}
image: "{{ .Values.image.repository }}:{{ .Values.image.tag | default .Chart.AppVersion }}"
imagePullPolicy: {{ .Values.image.pullPolicy }}
securityContext: {readOnlyRootFilesystem: true, allowPrivilegeEscalation: false, capabilities: {drop: [ALL]}}
{{- /* A ResourceQuota demands resources of init containers too. They run before the node, so the pod needs no more. */}}
resources: {{ toJson .Values.resources }}
env:
  - {name: GLIMPSE_CONFIG, value: /etc/glimpse/glimpse.yaml}
  - {name: POD_IP, valueFrom: {fieldRef: {fieldPath: status.podIP}}}
  - {name: GLIMPSE_CLUSTER_ADVERTISE_GOSSIP, value: "[$(POD_IP)]:7946"} # IPv6 needs the brackets, and IPv4 permits them
  {{- if not (dig "node" "zone" "" .Values.config) }}
  # Kubernetes 1.35 and later copies this label from the machine to the pod. Without it, all nodes belong to one zone.
  - {name: GLIMPSE_NODE_ZONE, valueFrom: {fieldRef: {fieldPath: "metadata.labels['topology.kubernetes.io/zone']"}}}
  {{- end }}
{{- if .Values.envSecret }}
envFrom: [{secretRef: {name: {{ .Values.envSecret }}}}]
{{- end }}
{{- end -}}

{{- define "glimpse.mounts" -}}
- {name: data, mountPath: /var/lib/glimpse}
- {name: config, mountPath: /etc/glimpse}
- {name: tmp, mountPath: /tmp}
{{- if .Values.glanceSecret }}
- {name: glance, mountPath: /etc/glance}
{{- if .Values.glanceSources }}
- {name: glance-sources, mountPath: /etc/glance.conf.d}
{{- end }}
{{- end }}
{{- if gt (int .Values.replicaCount) 1 }}
- {name: gossip, mountPath: /run/secrets/gossip}
{{- end }}
{{- with .Values.extraVolumeMounts }}
{{ toYaml . }}
{{- end }}
{{- end -}}
