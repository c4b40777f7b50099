{{- if not .Values.glanceSecret }}
apiVersion: v1
kind: Secret
metadata: {{- include "glimpse.metadata" . | nindent 2 }}
stringData:
  glimpse.yaml: |
    {{- include "glimpse.config" . | nindent 4 }}
{{- end }}
{{- if and (include "glimpse.isCluster" .) (not .Values.clusterSecret) }}
{{- $name := printf "%s-cluster" .Release.Name }}
{{- $data := (lookup "v1" "Secret" .Release.Namespace $name).data }}
{{- if not $data }}
{{- $ca := genCA "glimpse cluster" 3650 }}
{{- $data = dict "ca.pem" (b64enc $ca.Cert) "ca-key.pem" (b64enc $ca.Key) "gossip.keys" (b64enc (randBytes 32)) }}
{{- end }}
---
apiVersion: v1
kind: Secret
metadata: {name: {{ $name }}}
data: {{- toYaml $data | nindent 2 }}
{{- end }}
