{{- /* SPDX-License-Identifier: Apache-2.0 */ -}}
{{- $name := include "keyway.name" . }}
{{- $peerUrl := include "keyway.peerUrl" . }}
{{- $liveMap := lookup "v1" "ConfigMap" .Release.Namespace $name }}
{{- $live := dig "metadata" "annotations" "keyway/peer-url" $peerUrl $liveMap }}
{{- if ne $live $peerUrl }}
{{- fail (printf "the members use the peer URL %s, and these values would change it to %s. Keep tls.source and clusterDomain, or restore a backup into a new release" $live $peerUrl) }}
{{- end }}
{{- $engine := include "keyway.storagePlugin" (include "keyway.settings" .) }}
{{- with dig "data" "keyway.toml" "" $liveMap }}
{{- /* Charts before 0.5.0 did not write the annotation. */}}
{{- $liveEngine := dig "metadata" "annotations" "keyway/storage-plugin" (include "keyway.storagePlugin" .) $liveMap }}
{{- if ne $liveEngine $engine }}
{{- fail (printf "the volumes hold stores of %s, which %s cannot open. Keep persistence.engine and config.storage.plugin, or see \"Choose the storage engine\" in the manual's page start/helm.md" $liveEngine $engine) }}
{{- end }}
{{- end }}
apiVersion: v1
kind: ConfigMap
metadata:
  {{- include "keyway.metadata" (list . "") | nindent 2 }}
  annotations:
    keyway/peer-url: {{ quote $peerUrl }}
    keyway/storage-plugin: {{ quote $engine }}
data:
  {{- /* The prune job reads the first key, and the members read the second. */}}
  {{- $file := print (include "keyway.settings" .) (include "keyway.members" (list . .Values.replicas)) }}
  {{- range $key := list "keyway.toml" (include "keyway.configKey" (list . (include "keyway.image" .))) }}
  {{ $key }}: |
    {{- trim $file | nindent 4 }}
  {{- end }}
