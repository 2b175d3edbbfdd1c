{{- /* SPDX-License-Identifier: Apache-2.0 */ -}}
{{- if eq .Values.tls.source "certManager" }}
{{- $name := include "keyway.name" . }}
{{- $settings := .Values.tls.certManager }}
{{- $issuers := dict "client" $settings.clientIssuerRef "peer" $settings.peerIssuerRef }}
{{- if not (and $issuers.client $issuers.peer) }}
---
apiVersion: cert-manager.io/v1
kind: Issuer
metadata:
  {{- include "keyway.metadata" (list . "-self-signed") | nindent 2 }}
spec:
  selfSigned: {}
{{- end }}

{{- range $role := list "client" "peer" }}
{{- if not (get $issuers $role) }}
{{- $suffix := print "-" $role "-ca" }}
{{- $_ := set $issuers $role (dict "kind" "Issuer" "name" (print $name $suffix)) }}
---
apiVersion: cert-manager.io/v1
kind: Certificate
metadata:
  {{- include "keyway.metadata" (list $ $suffix) | nindent 2 }}
spec:
  isCA: true
  commonName: {{ $name }}{{ $suffix }}
  secretName: {{ $name }}{{ $suffix }}
  duration: 175200h
  # A renewed CA keeps its key, so that the certificates that it has issued stay valid.
  privateKey: {algorithm: ECDSA, size: 256, rotationPolicy: Never}
  issuerRef: {kind: Issuer, name: {{ $name }}-self-signed}
---
apiVersion: cert-manager.io/v1
kind: Issuer
metadata:
  {{- include "keyway.metadata" (list $ $suffix) | nindent 2 }}
spec:
  ca: {secretName: {{ $name }}{{ $suffix }}}
{{- end }}
{{- end }}

{{- range $role, $request := include "keyway.certificates" . | fromYaml }}
{{- $suffix := print "-" $role "-tls" }}
---
apiVersion: cert-manager.io/v1
kind: Certificate
metadata:
  {{- include "keyway.metadata" (list $ $suffix) | nindent 2 }}
spec:
  secretName: {{ $name }}{{ $suffix }}
  commonName: {{ $request.commonName }}
  {{- range $key := list "dnsNames" "ipAddresses" }}
  {{- with get $request $key }}
  {{ $key }}: {{ toJson . }}
  {{- end }}
  {{- end }}
  usages: {{ prepend $request.usages "digital signature" | toJson }}
  duration: {{ quote $settings.duration }}
  privateKey: {algorithm: ECDSA, size: 256, rotationPolicy: Always}
  issuerRef: {{ get $issuers $request.ca | toJson }}
{{- end }}
{{- end }}
