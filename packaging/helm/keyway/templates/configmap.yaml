{{- /* SPDX-License-Identifier: Apache-2.0 */ -}}
{{- $name := include "keyway.name" . }}
{{- $peerUrl := printf "%s://POD.%s:2380" (include "keyway.scheme" .) (include "keyway.podDomain" .) }}
{{- $live := lookup "v1" "ConfigMap" .Release.Namespace $name | dig "metadata" "annotations" "keyway/peer-url" $peerUrl }}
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
  keyway.toml: |
    {{- include "keyway.settings" . | nindent 4 }}

    [cluster.members]
    {{- range include "keyway.memberNames" . | splitList "," }}
    {{ . }} = {{ replace "POD" . $peerUrl | quote }}
    {{- end }}
