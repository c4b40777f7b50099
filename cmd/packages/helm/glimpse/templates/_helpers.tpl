{{- define "glimpse.metadata" -}}
name: {{ .Release.Name }}
labels: {glimpse-release: {{ .Release.Name }}}
{{- end -}}

{{/* The keys of glimpse.yaml that the chart sets. Those in values.config win. */}}
{{- define "glimpse.config" -}}
{{- range $id, $store := .Values.config.stores -}}
{{- /* The node would read these numbers as octal, but Helm also makes them from 0620, 0624, 0670 and 0674. */ -}}
{{- if and (not (kindIs "string" ($store).file_perm)) (has (toString ($store).file_perm) (list "400" "404" "440" "444")) -}}
{{- fail (printf "Write config.stores.%s.file_perm in quotes, such as \"0440\". Helm changes a number." $id) -}}
{{- end -}}
{{- end -}}
{{- $defaults := include "glimpse.defaults" . | fromYaml -}}
{{- mergeOverwrite $defaults .Values.config | toYaml -}}
{{- end -}}

{{/* The port with TLS, or 0. After helm upgrade --reuse-values, the values of an earlier chart have no key tls. */}}
{{- define "glimpse.tlsPort" -}}
{{- if (.Values.tls).secret }}{{ .Values.tls.port | default 443 }}{{ else }}0{{ end -}}
{{- end -}}

{{- define "glimpse.plainPort" -}}
{{- eq (include "glimpse.tlsPort" .) "9292" | ternary 9291 9292 -}}
{{- end -}}

{{/* The fields of the pods. Only a sysctl lets a user without capabilities listen on a port below 1024. */}}
{{- define "glimpse.pod" -}}
{{- $pod := deepCopy .Values.pod -}}
{{- if kindIs "map" $pod.securityContext -}}
{{- $security := $pod.securityContext -}}
{{- range $key, $id := include "glimpse.defaultIDs" $ | fromJson -}}
{{- if not (hasKey $security $key) }}{{ $_ := set $security $key $id }}{{ end -}}
{{- end -}}
{{- end -}}
{{- $port := include "glimpse.tlsPort" . | int -}}
{{- $name := "net.ipv4.ip_unprivileged_port_start" -}}
{{- $sysctls := dig "securityContext" "sysctls" list $pod -}}
{{- if and $port (lt $port 1024) (not (contains $name (toJson $sysctls))) -}}
{{- $sysctls = append $sysctls (dict "name" $name "value" (toString $port)) -}}
{{- $pod = mergeOverwrite $pod (dict "securityContext" (dict "sysctls" $sysctls)) -}}
{{- end -}}
{{- toYaml $pod -}}
{{- end -}}

{{- define "glimpse.defaults" -}}
data_dir: /var/lib/glimpse
listen:
  api: "0.0.0.0:{{ include "glimpse.plainPort" . }}"
  peer: "0.0.0.0:9293"
  gossip: "0.0.0.0:7946"
  monitoring: "0.0.0.0:9295"
  {{- if (.Values.tls).secret }}
  tls:
    address: "0.0.0.0:{{ include "glimpse.tlsPort" . }}"
    cert: /run/secrets/tls/tls.crt
    key: /run/secrets/tls/tls.key
  {{- end }}
limits: {shutdown_delay: 10s}
log: {format: json}
{{- with include "glimpse.temporaryFolders" . | fromJsonArray }}
temporary_folders: {{ toJson . }}
{{- end }}
cache:
  disk:
    size: {{ .Values.persistence.size }}B
    {{- if include "glimpse.cachesOnMachineDisk" . }}
    min_free: 20% # the kubelet evicts pods when less than 15% of the disk with the container images is free
    {{- end }}
{{- if include "glimpse.isCluster" . }}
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
  # The database knows the release as its owner, so a new pod needs no claim. The CA tells two Kubernetes clusters apart.
  - {name: POD_CLUSTER, valueFrom: {configMapKeyRef: {name: kube-root-ca.crt, key: ca.crt}}}
  - {name: POD_RELEASE, value: "{{ .Release.Name }}.{{ .Release.Namespace }} $(POD_CLUSTER)"}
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
{{- if include "glimpse.isCluster" . }}
- {name: gossip, mountPath: /run/secrets/gossip}
{{- end }}
{{- if (.Values.tls).secret }}
- {name: api-tls, mountPath: /run/secrets/tls}
{{- end }}
{{- with .Values.extraVolumeMounts }}
{{ toYaml . }}
{{- end }}
{{- end -}}
