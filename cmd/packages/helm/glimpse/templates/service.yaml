apiVersion: v1
kind: Service
metadata:
  {{- include "glimpse.metadata" . | nindent 2 }}
  annotations: {{ toJson .Values.service.annotations }}
spec:
  selector: {glimpse-release: {{ .Release.Name }}}
  ports: [{name: api, port: 9292, targetPort: api}]
  {{- toYaml .Values.service.spec | nindent 2 }}
---
apiVersion: policy/v1
kind: PodDisruptionBudget
metadata: {{- include "glimpse.metadata" . | nindent 2 }}
spec:
  maxUnavailable: 1
  unhealthyPodEvictionPolicy: AlwaysAllow
  selector: {matchLabels: {glimpse-release: {{ .Release.Name }}}}
