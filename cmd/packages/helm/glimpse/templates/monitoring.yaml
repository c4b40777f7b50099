{{- if .Values.monitoring.enabled }}
apiVersion: monitoring.coreos.com/v1
kind: PodMonitor
metadata: {name: {{ .Release.Name }}, labels: {{ toJson .Values.monitoring.labels }}}
spec:
  jobLabel: glimpse-release
  selector: {matchLabels: {glimpse-release: {{ .Release.Name }}}}
  podMetricsEndpoints: [{port: monitoring}]
---
apiVersion: monitoring.coreos.com/v1
kind: PrometheusRule
metadata: {name: {{ .Release.Name }}, labels: {{ toJson .Values.monitoring.labels }}}
{{- /* The label job is the name of the release. A pod without an address is no target, so it has no series up. */}}
{{- $jobs := printf `job=~"glimpse.*|%s"` .Release.Name }}
{{- $own := printf `up{job="%s", namespace=~"%s|"}` .Release.Name .Release.Namespace }}
{{- $down := printf `sum by (job, namespace) (up{%s}) == 0 or label_replace(absent(%s), "namespace", "%s", "", "")` $jobs $own .Release.Namespace }}
{{- $alerts := .Files.Get "files/glimpse-alerts.yaml" | replace `job=~"glimpse.*"` $jobs | fromYaml }}
{{- range (first $alerts.groups).rules }}
{{- if eq .alert "GlimpseDown" }}{{ $_ := set . "expr" $down }}{{ end }}
{{- end }}
spec: {{ toJson $alerts }}
---
apiVersion: v1
kind: ConfigMap
metadata: {name: {{ .Release.Name }}-dashboard, labels: {grafana_dashboard: "1"}}
data:
  glimpse-dashboard.json: {{ .Files.Get "files/glimpse-dashboard.json" | toJson }}
{{- end }}
