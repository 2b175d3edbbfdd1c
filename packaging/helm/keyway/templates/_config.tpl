{{/* SPDX-License-Identifier: Apache-2.0 */}}

{{/* A TOML value. JSON's strings, numbers and booleans are valid TOML. Helm's toToml would turn integers into floats. */}}
{{- define "keyway.tomlValue" -}}
{{- if kindIs "map" . -}}
{{- $pairs := list -}}
{{- range $key, $value := . -}}
{{- $pairs = append $pairs (print (toJson $key) " = " (include "keyway.tomlValue" $value)) -}}
{{- end -}}
{{- print "{" (join ", " $pairs) "}" -}}
{{- else if kindIs "slice" . -}}
[{{ range $i, $value := . }}{{ if $i }}, {{ end }}{{ include "keyway.tomlValue" $value }}{{ end }}]
{{- else -}}
{{- toJson . -}}
{{- end -}}
{{- end -}}

{{- define "keyway.tomlKey" -}}
{{ regexMatch "^[A-Za-z0-9_-]+$" . | ternary . (toJson .) }}
{{- end -}}

{{- define "keyway.tomlPairs" -}}
{{- range $key, $value := . }}
{{- if not (kindIs "invalid" $value) }}
{{ include "keyway.tomlKey" $key }} = {{ include "keyway.tomlValue" $value }}
{{- end }}
{{- end }}
{{- end -}}

{{- define "keyway.tomlSections" -}}
{{- range $name, $section := . }}
{{- if kindIs "slice" $section }}
{{- range $section }}

[[{{ include "keyway.tomlKey" $name }}]]{{ include "keyway.tomlPairs" . }}
{{- end }}
{{- else }}

[{{ include "keyway.tomlKey" $name }}]{{ include "keyway.tomlPairs" $section }}
{{- end }}
{{- end }}
{{- end -}}

{{/* Adds the chart's own sections to the map `config`. Takes the root context and the map. */}}
{{- define "keyway.addChartSections" -}}
{{- $ := index . 0 -}}
{{- $config := index . 1 -}}
{{- $values := $.Values -}}
{{- $scheme := include "keyway.scheme" $ -}}
{{- $cluster := dict "state" "auto" "safe_stop_timeout" (printf "%ds" (int $values.safeStopTimeoutSeconds)) -}}
{{- $auth := list (dict "plugin" "auth-password") -}}
{{- if eq $scheme "https" -}}
  {{- $_ := set $cluster "token" (include "keyway.job" $) -}}
  {{- $mtls := dict "plugin" "auth-mtls" "client_certificate" $values.tls.clientCertificate -}}
  {{- range $option, $file := dict "cert_file" "tls.crt" "key_file" "tls.key" "ca_file" "ca.crt" -}}
    {{- $_ := set $mtls $option (print "/etc/keyway/tls/server/" $file) -}}
    {{- $_ = set $mtls (print "peer_" $option) (print "/etc/keyway/tls/peer/" $file) -}}
  {{- end -}}
  {{- $auth = append $auth $mtls -}}
{{- else if eq $values.tls.clientCertificate "required" -}}
  {{- fail "tls.clientCertificate is required, but tls.source is none. Choose a source of certificates" -}}
{{- end -}}
{{- $_ := include "keyway.addSiteOptions" (list $ $cluster) -}}
{{- if $values.auth.enabled -}}
  {{- $_ := set $cluster "initial_root_password_file" "/etc/keyway/root/root-password" -}}
{{- else if or $values.auth.rootPassword $values.auth.existingSecret -}}
  {{- fail "a root password is set, but auth.enabled is false. Enable authentication, or remove the password" -}}
{{- end -}}
{{- $files := list -}}
{{- range $values.restore.from -}}
  {{- if hasPrefix "s3://" . -}}
    {{- $files = append $files . -}}
  {{- else if $values.restore.existingClaim -}}
    {{- $files = append $files (print "/var/restore/" (trimPrefix "/" .)) -}}
  {{- else -}}
    {{- fail (printf "restore.from has the path %q, so restore.existingClaim must name the claim that holds it" .) -}}
  {{- end -}}
{{- end -}}
{{- if $files -}}
  {{- $_ := set $cluster "restore_from" $files -}}
  {{- $flags := $values.restore.flags -}}
  {{- with $values.restore.time -}}
    {{- $flags = append (default list $flags) (print "--time=" .) -}}
  {{- end -}}
  {{- $_ = set $cluster "restore_flags" $flags -}}
{{- else if or $values.restore.existingClaim $values.restore.flags $values.restore.time -}}
  {{- fail "restore.from is empty, so the cluster would start without data. Name the backup files there" -}}
{{- end -}}
{{- with $values.backup -}}
  {{- if and .retention (not .continuous) -}}
    {{- fail "backup.retention needs backup.continuous. Scheduled backups use backup.keep" -}}
  {{- else if and .to .existingClaim -}}
    {{- fail "backup.to and backup.existingClaim are both set. Choose one destination" -}}
  {{- else if or .to .existingClaim -}}
    {{- $to := .to | default (print "/var/backups/" (include "keyway.name" $)) -}}
    {{- $_ := set $config "backup" (dict "to" $to "every" .every "full_every" .fullEvery "keep" .keep) -}}
    {{- if .continuous -}}
      {{- $_ = set $config.backup "continuous" true -}}
    {{- end -}}
    {{- with .retention -}}
      {{- $_ = set $config.backup "retention" . -}}
    {{- end -}}
  {{- else if .continuous -}}
    {{- fail "backup.continuous is set, but there is no destination. Set backup.to or backup.existingClaim" -}}
  {{- end -}}
{{- end -}}
{{- if eq ($values.persistence.engine | default "lmdb") "rocksdb" -}}
  {{- $_ := set $config "storage" (dict "plugin" "storage-rocksdb") -}}
{{- end -}}
{{- $api := dict "plugin" "api-etcd" "listen" (list (print $scheme "://0.0.0.0:2379")) -}}
{{- $_ := set $api "probe_listen" (list "http://0.0.0.0:2381") -}}
{{- $_ = set $config "node" (dict "data_dir" "/var/lib/keyway/data") -}}
{{- $_ = set $config "cluster" $cluster -}}
{{- $_ = set $config "check" (dict "level" "cheap") -}}
{{- $_ = set $config "transport" (dict "listen_urls" (list (print $scheme "://0.0.0.0:2380"))) -}}
{{- $_ = set $config "auth" $auth -}}
{{- $_ = set $config "api" (list $api) -}}
{{- $_ = set $config "metrics" (list (dict "plugin" "metrics-prometheus")) -}}
{{- end -}}

{{/* Merges the value `config` into the chart's sections. Takes the root context and the map. */}}
{{- define "keyway.addUserSections" -}}
{{- $ := index . 0 -}}
{{- $config := index . 1 -}}
{{- $reserved := list "node.name" "node.data_dir" "node.advertise_client_urls" "cluster.members" "cluster.state" -}}
{{- $reserved = concat $reserved (list "cluster.safe_stop_timeout" "transport.listen_urls") -}}
{{- range $name, $section := deepCopy ($.Values.config | default dict) -}}
  {{- $own := get $config $name -}}
  {{- if not $own -}}
    {{- $_ := set $config $name $section -}}
  {{- else if ne (kindOf $own) (kindOf $section) -}}
    {{- fail (printf "config.%s must be a %s" $name (kindIs "map" $own | ternary "map" "list of plugins")) -}}
  {{- else if kindIs "map" $own -}}
    {{- range $key, $value := $section -}}
      {{- if has (print $name "." $key) $reserved -}}
        {{- fail (printf "config.%s.%s is set by the chart. Remove it from the values" $name $key) -}}
      {{- end -}}
      {{- if and (eq (print $name "." $key) "storage.plugin") (ne (toString $value) $own.plugin) -}}
        {{- fail (printf "config.storage.plugin is %v, but persistence.engine selects %s. Remove one of them" $value $own.plugin) -}}
      {{- end -}}
      {{- /* Every pod reads this file, so each pod that restarted would form a cluster of its own. */ -}}
      {{- if eq (print $name "." $key) "cluster.force_new_cluster" -}}
        {{- fail "config.cluster.force_new_cluster would split the cluster, because it applies to every pod. See \"Recover from a lost majority\" in the manual's page start/helm.md" -}}
      {{- end -}}
      {{- $_ := set $own $key $value -}}
    {{- end -}}
  {{- else -}}
    {{- $_ := include "keyway.mergePluginList" (list $config $name $section) -}}
  {{- end -}}
{{- end -}}
{{- $_ := include "keyway.resolvePlugins" (list $ $config) -}}
{{- end -}}

{{/*
Merges the user's list of plugins into the chart's. Takes the map of sections, the list's name and the user's list.

The server asks plugins in order, so the user's entries keep theirs. An entry of the chart that the user does not list
directly follows the chart's previous entry, or else comes first.
*/}}
{{- define "keyway.mergePluginList" -}}
{{- $own := get (index . 0) (index . 1) -}}
{{- $listed := dict -}}
{{- range index . 2 }}{{ $_ := set $listed (toString .plugin) true }}{{ end -}}
{{- /* Each run has one listed entry of the chart, and the unlisted ones after it. */ -}}
{{- $leader := "" -}}
{{- $runs := dict $leader list -}}
{{- range $own -}}
  {{- if hasKey $listed .plugin }}{{ $leader = .plugin }}{{ end -}}
  {{- $_ := set $runs $leader (append (get $runs $leader | default list) .) -}}
{{- end -}}
{{- $merged := get $runs "" -}}
{{- $_ := unset $runs "" -}}
{{- range $entry := index . 2 -}}
  {{- with $run := get $runs (toString $entry.plugin) -}}
    {{- range $key, $value := $entry }}{{ $_ := set (first $run) $key $value }}{{ end -}}
    {{- $merged = concat $merged $run -}}
    {{- $_ := unset $runs $entry.plugin -}}
  {{- else -}}
    {{- $merged = append $merged $entry -}}
  {{- end -}}
{{- end -}}
{{- $_ = set (index . 0) (index . 1) $merged -}}
{{- end -}}

{{/* keyway.toml without the member list. A change of this text restarts the members, and a change of the list does not. */}}
{{- define "keyway.settings" -}}
{{- $config := dict -}}
{{- $_ := include "keyway.addChartSections" (list . $config) -}}
{{- $_ = include "keyway.addUserSections" (list . $config) -}}
{{- include "keyway.tomlFile" $config -}}
{{- end -}}

{{/* The ID of the storage plugin in a keyway.toml that this chart or an earlier one has written. */}}
{{- define "keyway.storagePlugin" -}}
{{- $lines := regexFind `(?m)^\[storage\]\n(.+\n)*plugin = ".*"$` . -}}
{{- regexFind `[^"/]+"$` $lines | trimSuffix `"` | trimSuffix ".so" | default "storage-lmdb" -}}
{{- end -}}

{{- define "keyway.tomlFile" -}}
{{- $text := include "keyway.tomlSections" . | trim -}}
{{- /* JSON leaves these characters as they are, but TOML or YAML does not allow them. */ -}}
{{- range concat (untilStep 127 160 1) (list 65279 65534 65535) -}}
{{- $text = replace (printf "%c" .) (printf "\\u%04x" .) $text -}}
{{- end -}}
{{- $text -}}
{{- end -}}

{{/* The table [cluster.members]. Takes the root context and the number of this release's members. */}}
{{- define "keyway.members" -}}
{{- $ := index . 0 }}

[cluster.members]
{{- range $i := until (int (index . 1)) }}
{{- $pod := printf "%s-%d" (include "keyway.name" $) $i }}
{{ $pod }} = {{ include "keyway.peerUrl" $ | replace "POD" $pod | quote }}
{{- end }}
{{- include "keyway.otherSiteMembers" $ }}
{{- end -}}

{{/*
The configuration that a pod carries in an annotation, and reads once an update or a rollback has removed its key from the
ConfigMap. A resize must not change the pods, so this file lists the members of the largest allowed size. A new cluster
must not start from that list, so the node may only restart or join.
*/}}
{{- define "keyway.fallbackConfig" -}}
{{- $config := dict -}}
{{- $_ := include "keyway.addChartSections" (list . $config) -}}
{{- $_ = include "keyway.addUserSections" (list . $config) -}}
{{- $_ = set $config "cluster" (omit $config.cluster "restore_from" "restore_flags") -}}
{{- $_ = set $config.cluster "join_only" true -}}
{{- include "keyway.tomlFile" $config }}{{ include "keyway.members" (list . 9) }}
{{ end -}}

{{/*
The key of the ConfigMap that the pods read. Takes the root context and the quoted image. The kubelet updates a mounted key
in running pods too, so new settings repair a pod that keeps restarting. But settings may need a new image, plugin, mount
or variable, which such a pod lacks. The key therefore changes with the values that provide these.
*/}}
{{- define "keyway.configKey" -}}
{{- $ := index . 0 -}}
{{- $parts := list (index . 1) (include "keyway.tlsSecrets" $) (include "keyway.mountsToken" $) -}}
{{- with $.Values -}}
  {{- $parts = concat $parts (list .auth.enabled .backup.existingClaim .restore.existingClaim) -}}
  {{- $parts = concat $parts (list .s3.endpoint .s3.region .s3.credentialsSecret) -}}
  {{- $parts = concat $parts (list .secretMounts .extraEnv .extraVolumes .extraVolumeMounts) -}}
  {{- if or .plugins .initContainers .sidecars -}}
    {{- $parts = concat $parts (list .plugins .initContainers .sidecars) -}}
  {{- end -}}
{{- end -}}
{{- $given := list -}}
{{- range $parts }}{{ $given = append $given (. | default "") }}{{ end -}}
pod-{{ toJson $given | sha256sum | trunc 12 }}.toml
{{- end -}}
