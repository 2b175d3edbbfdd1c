{{- /*
SPDX-License-Identifier: Apache-2.0

Removes the surplus members before the StatefulSet stops their pods.

The job needs a quorum, so it runs before an upgrade only if that upgrade shrinks the cluster. A rollback runs the hooks
that were rendered for its target revision, when the later size was unknown, so the job always runs before a rollback.
`helm template` cannot see the StatefulSet, so there the job runs after the upgrade.
*/ -}}
{{- $name := include "keyway.name" . }}
{{- $hooks := list "pre-rollback" }}
{{- $live := lookup "apps/v1" "StatefulSet" .Release.Namespace $name }}
{{- $listed := lookup "v1" "ConfigMap" .Release.Namespace $name | dig "data" "keyway.toml" "" }}
{{- if not $live }}
{{- $hooks = append $hooks "post-upgrade" }}
{{- else if or (gt (int $live.spec.replicas) (int .Values.replicas)) (contains (printf "\n%s-%d = " $name (int .Values.replicas)) $listed) }}
{{- $hooks = append $hooks "pre-upgrade" }}
{{- end }}
{{- $endpoints := list }}
{{- range include "keyway.memberNames" . | splitList "," }}
{{- $endpoints = append $endpoints (printf "%s://%s.%s:2379" (include "keyway.scheme" $) . (include "keyway.podDomain" $)) }}
{{- end }}
{{- $secrets := omit (include "keyway.tlsSecrets" . | fromYaml) "peer" }}
apiVersion: batch/v1
kind: Job
metadata:
  {{- include "keyway.metadata" (list . "-prune") | nindent 2 }}
  annotations:
    helm.sh/hook: {{ join "," $hooks }}
    helm.sh/hook-delete-policy: before-hook-creation,hook-succeeded
spec:
  backoffLimit: 3
  # A job that outlived Helm's default timeout could remove members after the upgrade has failed.
  activeDeadlineSeconds: 240
  template:
    metadata:
      {{- $labels := set (include "keyway.instanceLabels" . | fromYaml) "app.kubernetes.io/component" "prune" }}
      labels: {{- merge $labels (.Values.podLabels | default dict) | toYaml | nindent 8 }}
      {{- with .Values.podAnnotations }}
      annotations: {{- toYaml . | nindent 8 }}
      {{- end }}
    spec:
      {{- include "keyway.podSettings" . | nindent 6 }}
      automountServiceAccountToken: false
      restartPolicy: Never
      containers:
        - name: prune
          image: {{ include "keyway.image" . }}
          imagePullPolicy: {{ .Values.image.pullPolicy }}
          command: [keywayctl]
          args: [member, prune, {{ print "--keep=" (include "keyway.memberNames" .) | quote }}]
          env:
            - {name: KEYWAYCTL_ENDPOINTS, value: {{ join "," $endpoints | quote }}}
            {{- include "keyway.clientEnv" . | trim | nindent 12 }}
          resources:
            requests: {cpu: 10m, memory: 32Mi}
            limits: {cpu: "1", memory: 128Mi}
          securityContext: {{- toYaml .Values.securityContext | nindent 12 }}
          terminationMessagePolicy: FallbackToLogsOnError
          {{- with $secrets }}
          volumeMounts:
            {{- range $role, $_ := . }}
            - {name: {{ $role }}, mountPath: /etc/keyway/tls/{{ $role }}, readOnly: true}
            {{- end }}
      volumes:
        {{- range $role, $secret := . }}
        - name: {{ $role }}
          secret:
            secretName: {{ quote $secret }}
            {{- if eq $role "server" }}
            items: [{key: ca.crt, path: ca.crt}]
            {{- end }}
        {{- end }}
          {{- end }}
