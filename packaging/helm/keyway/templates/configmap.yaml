{{- /* SPDX-License-Identifier: Apache-2.0 */ -}}
{{- $name := include "keyway.name" . }}
{{- $peerUrl := printf "%s://POD.%s:2380" (include "keyway.scheme" .) (include "keyway.podDomain" .) }}
{{- $liveMap := lookup "v1" "ConfigMap" .Release.Namespace $name }}
{{- $live := dig "metadata" "annotations" "keyway/peer-url" $peerUrl $liveMap }}
{{- if ne $live $peerUrl }}
{{- fail (printf "the members use the peer URL %s, and these values would change it to %s. Keep tls.source and clusterDomain, or restore a backup into a new release" $live $peerUrl) }}
{{- end }}
apiVersion: v1
kind: ConfigMap
metadata:
  {{- include "keyway.metadata" (list . "") | nindent 2 }}
  annotations:
    keyway/peer-url: {{ quote $peerUrl }}
data:
  {{- /* The prune job and the pods of chart 0.3.0 read the key keyway.toml. */}}
  {{- $ownKey := include "keyway.configKey" . }}
  {{- range list "keyway.toml" $ownKey }}
  {{ . }}: |
    {{- include "keyway.settings" $ | nindent 4 }}

    [cluster.members]
    {{- range include "keyway.memberNames" $ | splitList "," }}
    {{ . }} = {{ replace "POD" . $peerUrl | quote }}
    {{- end }}
    {{- with include "keyway.otherSiteMembers" $ }}{{ trim . | nindent 4 }}{{ end }}
  {{- end }}
  {{- /* A pod that the update has not reached yet keeps its file. */}}
  {{- $kept := dict }}
  {{- range include "keyway.memberNames" . | splitList "," }}
  {{- range lookup "v1" "Pod" $.Release.Namespace . | dig "spec" "volumes" list }}
  {{- if eq .name "config" }}
  {{- range dig "configMap" "items" list . }}
  {{- $kept = merge $kept (pick ($liveMap.data | default dict) .key) }}
  {{- end }}
  {{- end }}
  {{- end }}
  {{- end }}
  {{- with omit $kept $ownKey }}
  {{- toYaml . | nindent 2 }}
  {{- end }}
