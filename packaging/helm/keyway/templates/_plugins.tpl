{{/* SPDX-License-Identifier: Apache-2.0 */}}

{{/* The directory of a packaged plugin in the members' containers. Takes the plugin's ID. */}}
{{- define "keyway.pluginDirectory" -}}
/opt/keyway/{{ . }}
{{- end -}}

{{/*
Replaces the ID of a packaged plugin by the path of its library, in a section and in its wrappers. Takes the section, a map
from ID to path, and a map that receives the paths in use.
*/}}
{{- define "keyway.resolvePlugin" -}}
{{- $section := index . 0 -}}
{{- if kindIs "map" $section -}}
  {{- with get (index . 1) (toString $section.plugin) }}{{ $_ := set $section "plugin" . }}{{ end -}}
  {{- $_ := set (index . 2) (toString $section.plugin) true -}}
  {{- $_ = include "keyway.resolvePlugin" (list $section.wrapper (index . 1) (index . 2)) -}}
{{- end -}}
{{- end -}}

{{/* Points the sections at the packages in the value `plugins`. Takes the root context and the map of sections. */}}
{{- define "keyway.resolvePlugins" -}}
{{- $ := index . 0 -}}
{{- $paths := dict -}}
{{- range $.Values.plugins -}}
  {{- if hasKey $paths .id }}{{ fail (printf "plugins lists %s twice. Keep one entry" .id) }}{{ end -}}
  {{- $_ := set $paths .id (printf "%s/lib/%s.so" (include "keyway.pluginDirectory" .id) .id) -}}
{{- end -}}
{{- $used := dict -}}
{{- range $sections := index . 1 -}}
  {{- range $section := kindIs "slice" $sections | ternary $sections (list $sections) -}}
    {{- $_ := include "keyway.resolvePlugin" (list $section $paths $used) -}}
  {{- end -}}
{{- end -}}
{{- range $id, $path := $paths -}}
  {{- if not (hasKey $used $path) -}}
    {{- fail (printf "plugins lists %s, but the members would not load it. Add a section with `plugin: %s` to config, or remove the entry" $id $id) -}}
  {{- end -}}
{{- end -}}
{{- end -}}

{{/*
Two init containers for each packaged plugin. The plugin's image copies its package into a volume. Keyway's image then
verifies the copy, because an image that has been replaced could skip a check of its own.
*/}}
{{- define "keyway.pluginContainers" -}}
{{- range $i, $plugin := .Values.plugins }}
{{- $suffix := printf "%d-%s" $i (regexReplaceAll "[._]" $plugin.id "-") | trunc 50 | trimAll "-" }}
{{- $directory := include "keyway.pluginDirectory" $plugin.id }}
{{- $common := dict "resources" $.Values.resources "securityContext" $.Values.securityContext }}
{{- $_ := set $common "terminationMessagePolicy" "FallbackToLogsOnError" }}
- name: install-{{ $suffix }}
  image: {{ quote $plugin.image }}
  imagePullPolicy: {{ $plugin.pullPolicy | default $.Values.image.pullPolicy }}
  volumeMounts: [{name: plugin-{{ $i }}, mountPath: /target}]
  {{- toYaml $common | nindent 2 }}
- name: verify-{{ $suffix }}
  image: {{ include "keyway.image" $ }}
  imagePullPolicy: {{ $.Values.image.pullPolicy }}
  command: [keywayctl]
  args: [dist, verify, {{ $directory }}, --sha256={{ $plugin.sha256 }}]
  volumeMounts: [{name: plugin-{{ $i }}, mountPath: {{ $directory }}, readOnly: true}]
  {{- toYaml $common | nindent 2 }}
{{- end }}
{{- end -}}

{{/* A list of the user's containers. Takes the root context, the list, and a map of further defaults. */}}
{{- define "keyway.userContainers" -}}
{{- $ := index . 0 -}}
{{- $defaults := set (index . 2) "securityContext" $.Values.securityContext -}}
{{- range index . 1 }}
{{- $container := deepCopy . }}
{{- range $key, $value := $defaults }}
{{- if not (hasKey $container $key) }}{{ $_ := set $container $key $value }}{{ end }}
{{- end }}
{{ toYaml (list $container) }}
{{- end }}
{{- end -}}

{{/* Whether sidecars start before the member and stop after it. Older versions of Kubernetes stop all containers at once. */}}
{{- define "keyway.hasNativeSidecars" -}}
{{ if semverCompare ">=1.29.0-0" .Capabilities.KubeVersion.Version }}true{{ end }}
{{- end -}}

{{- define "keyway.initContainers" -}}
{{- include "keyway.pluginContainers" . }}
{{- include "keyway.userContainers" (list . .Values.initContainers dict) }}
{{- if include "keyway.hasNativeSidecars" . }}
{{- include "keyway.userContainers" (list . .Values.sidecars (dict "restartPolicy" "Always")) }}
{{- end }}
{{- end -}}
