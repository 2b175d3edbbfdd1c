{{/* SPDX-License-Identifier: Apache-2.0 */}}

{{/* The release of which this one is a standby site, as a map with the defaults filled in. It is empty otherwise. */}}
{{- define "keyway.standbyOf" -}}
{{- $other := dig "standbyOf" dict (.Values.site | default dict) -}}
{{- if $other.name -}}
name: {{ quote $other.name }}
namespace: {{ $other.namespace | default .Release.Namespace | quote }}
clusterDomain: {{ $other.clusterDomain | default .Values.clusterDomain | quote }}
replicas: {{ $other.replicas | default 3 | int }}
{{- end -}}
{{- end -}}

{{/* The lines of [cluster.members] for that release's members. */}}
{{- define "keyway.otherSiteMembers" -}}
{{- with $other := include "keyway.standbyOf" . | fromYaml -}}
{{- range $i := until (int $other.replicas) -}}
{{- $pod := printf "%s-%d" $other.name $i }}
{{ $pod }} = "{{ include "keyway.scheme" $ }}://{{ $pod }}.{{ $other.name }}-headless.{{ $other.namespace }}.svc.{{ $other.clusterDomain }}:2380"
{{- end -}}
{{- end -}}
{{- end -}}

{{/* Adds the site's options to the section [cluster]. Takes the root context and the section. */}}
{{- define "keyway.addSiteOptions" -}}
{{- $ := index . 0 -}}
{{- $cluster := index . 1 -}}
{{- $site := dig "name" "" ($.Values.site | default dict) -}}
{{- if $site }}{{ $_ := set $cluster "site" $site }}{{ end -}}
{{- with include "keyway.standbyOf" $ | fromYaml -}}
  {{- if not $site -}}
    {{- fail "site.standbyOf is set, so site.name must name this site. Without a name, its members would become voters" -}}
  {{- else if eq .name (include "keyway.name" $) -}}
    {{- fail (printf "the members of both sites would be named %s-N. Choose another release name or fullnameOverride" .name) -}}
  {{- else if $.Values.restore.from -}}
    {{- fail "a standby site gets its data from the primary site. Remove restore.from" -}}
  {{- else if and (eq $.Values.tls.source "none") (not $.Values.existingTokenSecret) -}}
    {{- fail "a standby site needs the primary site's token. Copy its Secret, and name the copy in existingTokenSecret" -}}
  {{- else if and (eq $.Values.tls.source "certManager") (not (and $.Values.tls.certManager.clientIssuerRef $.Values.tls.certManager.peerIssuerRef)) -}}
    {{- fail "a standby site needs the primary site's CAs. Set both issuers in tls.certManager" -}}
  {{- end -}}
  {{- $_ := set $cluster "join_only" true -}}
  {{- if hasKey $cluster "token" }}{{ $_ = set $cluster "token" (print .namespace "/" .name) }}{{ end -}}
{{- end -}}
{{- end -}}
