{{/*
Kubernetes refuses each change of a StatefulSet's volumeClaimTemplates. Helm would notice that only after it has changed the other
objects, such as the Secret with the size of the disk cache.
*/}}
{{- define "glimpse.checkVolumes" -}}
{{- with lookup "apps/v1" "StatefulSet" .Release.Namespace .Release.Name }}
{{- $new := $.Values.persistence }}
{{- $claim := first (.spec.volumeClaimTemplates | default list) | default dict }}
{{- $size := dig "spec" "resources" "requests" "storage" "0" $claim }}
{{- $class := dig "spec" "storageClassName" "" $claim }}
{{- $growth := sub (include "glimpse.kibibytes" $new.size) (include "glimpse.kibibytes" $size) }}
{{- $kubectl := printf "kubectl -n %s" $.Release.Namespace }}
{{- $keep := printf "  %s delete statefulset %s --cascade=orphan" $kubectl $.Release.Name }}
{{- $steps := "Nothing was changed. These steps stop no pod and delete no volume:" }}
{{- $again := "Then repeat this helm upgrade." }}
{{- if ne $new.enabled (not (empty $claim)) }}
{{- fail (printf "Kubernetes can't change persistence.enabled of a StatefulSet. %s\n%s\n%s Each pod then restarts with another data folder." $steps $keep $again) }}
{{- else if not $new.enabled }}
{{- else if ne ($new.storageClass | default "") $class }}
{{- fail (printf "Kubernetes can't change persistence.storageClass of a StatefulSet, which is %q. %s\n%s\n%s Only new volumes get the new class and size." $class $steps $keep $again) }}
{{- else if lt $growth 0 }}
{{- fail (printf "Kubernetes can't change persistence.size of a StatefulSet, which is %s. %s\n%s\n%s Only new volumes are smaller." $size $steps $keep $again) }}
{{- else if gt $growth 0 }}
{{- $patch := dict "spec" (dict "resources" (dict "requests" (dict "storage" $new.size))) | toJson }}
{{- $fixed := "If the storage class lacks allowVolumeExpansion, only new volumes can be larger: skip the first line, and set config.cache.disk.size to what fits the old ones." }}
{{- $grow := printf "  %[1]s get pvc -l glimpse-release=%[2]s -o name | xargs %[1]s patch -p '%[3]s' &&" $kubectl $.Release.Name $patch }}
{{- fail (printf "Kubernetes can't change persistence.size of a StatefulSet, which is %s. %s\n%s\n%s\n%s\n%s" $size $steps $grow $keep $again $fixed) }}
{{- end }}
{{- end }}
{{- end -}}

{{/* Kubernetes returns 1Gi for 1024Mi, so the texts of sizes can't be compared. */}}
{{- define "glimpse.kibibytes" -}}
{{- $units := dict "Ki" 1 "Mi" 1024 "Gi" 1048576 "Ti" 1073741824 "Pi" 1099511627776 -}}
{{- mul (regexFind "^[0-9]+" . | atoi) (get $units (regexFind "[A-Z]i$" .) | default 0) -}}
{{- end -}}

{{/* The folders whose volumes end with the pod, as JSON. The node refuses uploads to them. */}}
{{- define "glimpse.temporaryFolders" -}}
{{- $folders := .Values.persistence.enabled | ternary list (list "/var/lib/glimpse") -}}
{{- $volumes := .Values.persistence.enabled | ternary (list "tmp") (list "tmp" "data") -}}
{{- range .Values.extraVolumes -}}
{{- if or (hasKey . "emptyDir") (hasKey . "ephemeral") }}{{ $volumes = append $volumes .name }}{{ end -}}
{{- end -}}
{{- range .Values.extraVolumeMounts -}}
{{- if has .name $volumes }}{{ $folders = append $folders .mountPath }}{{ end -}}
{{- end -}}
{{- if contains "\"/tmp" (toJson .Values.config.stores) }}{{ $folders = append $folders "/tmp" }}{{ end -}}
{{- toJson $folders -}}
{{- end -}}

{{/* Not empty if the data folder or the disk cache is in an emptyDir, which shares the disk of the machine. */}}
{{- define "glimpse.cachesOnMachineDisk" -}}
{{- $volumes := list "tmp" }}{{ $folders := list "/tmp" -}}
{{- range .Values.extraVolumes }}{{ if hasKey . "emptyDir" }}{{ $volumes = append $volumes .name }}{{ end }}{{ end -}}
{{- range .Values.extraVolumeMounts -}}
{{- if has .name $volumes }}{{ $folders = append $folders .mountPath }}{{ end -}}
{{- end -}}
{{- $cache := ((.Values.config.cache).disk).path | default "cache" -}}
{{- if not (isAbs $cache) }}{{ $cache = printf "/var/lib/glimpse/%s" $cache }}{{ end -}}
{{- if not .Values.persistence.enabled }}true{{ end -}}
{{- range $folders }}{{ if hasPrefix (printf "%s/" (clean .)) (printf "%s/" (clean $cache)) }}true{{ end }}{{ end -}}
{{- end -}}
