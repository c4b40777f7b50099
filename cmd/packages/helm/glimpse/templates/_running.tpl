{{/* Decisions that depend on the running pods. A tool that only renders the templates sees no pod. */}}

{{/* "true" if this pod serves clients, else "". */}}
{{- define "glimpse.isReady" -}}
{{- if not (.metadata).deletionTimestamp -}}
{{- range (.status).conditions }}{{ if and (eq .type "Ready") (eq .status "True") }}true{{ end }}{{ end -}}
{{- end -}}
{{- end -}}

{{/*
"true" if the nodes form a cluster, else "". A change of the answer restarts the pods, so a single pod that runs keeps its mode.
A cluster needs a database server. It also notes which node has the files of a store that is not shared, and a pod without
a volume is a new node after each restart.
*/}}
{{- define "glimpse.isCluster" -}}
{{- $namesServer := regexMatch "^(mysql|mariadb)" (toString (.Values.config.registry).url) -}}
{{- if gt (int .Values.replicaCount) 1 -}}
true
{{- else if or $namesServer .Values.envSecret .Values.glanceSecret -}}
{{- $first := lookup "v1" "Pod" .Release.Namespace (printf "%s-0" .Release.Name) -}}
{{- if include "glimpse.isReady" $first -}}
{{- range $first.spec.initContainers }}{{ if eq .name "certificate" }}true{{ end }}{{ end -}}
{{- else if or .Values.clusterSecret (and $namesServer .Values.persistence.enabled) -}}
true
{{- end -}}
{{- end -}}
{{- end -}}

{{/*
Fails if the upgrade would stop the last ready pod while another one is down. With the policy Parallel, Kubernetes removes
surplus pods and restarts the last pod at once. It waits only for the pods that it has restarted. The policy can't change, and
OrderedReady would create no pod while the machine of an earlier pod is down.
*/}}
{{- define "glimpse.checkReadyPods" -}}
{{- with lookup "apps/v1" "StatefulSet" .Release.Namespace .Release.Name -}}
{{- $count := int $.Values.replicaCount -}}
{{- $restarts := ne (dig "metadata" "annotations" "checksum/pods" "" .) (include "glimpse.podTemplate" $ | sha256sum) -}}
{{- $down := list }}{{ $stopped := list }}{{ $serving := list -}}
{{- range $i := until (max $count .spec.replicas | int) -}}
{{- $name := printf "%s-%d" $.Release.Name $i -}}
{{- if not (include "glimpse.isReady" (lookup "v1" "Pod" $.Release.Namespace $name)) -}}
{{- if lt $i $count }}{{ $down = append $down $name }}{{ end -}}
{{- else if or (ge $i $count) (and $restarts (eq (add1 $i) $count)) -}}
{{- $stopped = append $stopped $name -}}
{{- else -}}
{{- $serving = append $serving $name -}}
{{- end -}}
{{- end -}}
{{- if and $down $stopped (not $serving) (not $.Values.allowOutage) -}}
{{- $cause := printf "This upgrade would stop %s, and no other pod is ready (%s)." (join ", " $stopped) (join ", " $down) -}}
{{- fail (printf "%s Nothing was changed. Wait for another pod, raise replicaCount, or add --set allowOutage=true." $cause) -}}
{{- end -}}
{{- end -}}
{{- end -}}

{{/*
The ids of the user and the groups, unless the values set them. OpenShift assigns ids, and refuses others without a permission.
A release that has these ids keeps them, because they own its files.
*/}}
{{- define "glimpse.defaultIDs" -}}
{{- $ids := dict "runAsUser" 42415 "runAsGroup" 42415 "fsGroup" 42415 -}}
{{- if .Capabilities.APIVersions.Has "security.openshift.io/v1" -}}
{{- $set := lookup "apps/v1" "StatefulSet" .Release.Namespace .Release.Name -}}
{{- /* A change of persistence removes the StatefulSet for a moment. */ -}}
{{- $pod := ($set.spec).template | default (lookup "v1" "Pod" .Release.Namespace (printf "%s-0" .Release.Name)) -}}
{{- range $key, $id := deepCopy $ids -}}
{{- if ne (get (($pod.spec).securityContext | default dict) $key | int) $id }}{{ $_ := unset $ids $key }}{{ end -}}
{{- end -}}
{{- end -}}
{{- toJson $ids -}}
{{- end -}}
