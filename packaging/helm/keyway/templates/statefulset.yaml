{{- /* SPDX-License-Identifier: Apache-2.0 */ -}}
{{- $name := include "keyway.name" . }}
{{- $scheme := include "keyway.scheme" . }}
{{- /* These map a volume's name to its mount path and its Secret. */}}
{{- $secrets := dict }}
{{- range $role, $secret := include "keyway.tlsSecrets" . | fromYaml }}
{{- $_ := set $secrets (print "tls-" $role) (list (print "/etc/keyway/tls/" $role) $secret) }}
{{- end }}
{{- if .Values.auth.enabled }}
{{- $_ := set $secrets "root" (list "/etc/keyway/root" (include "keyway.rootSecret" .)) }}
{{- end }}
{{- range $i, $secret := .Values.secretMounts }}
{{- $_ := set $secrets (print "secret-" $i) (list (print "/etc/keyway/secrets/" $secret) $secret) }}
{{- end }}
{{- $backups := .Values.backup.existingClaim }}
{{- $restore := .Values.restore.existingClaim }}
{{- $configKey := include "keyway.configKey" (list . (include "keyway.image" .)) }}
{{- /* A standby that is cut off from the leader must stay in the client Service, for local reads and for a failover. */}}
{{- $readyPath := "/readyz" }}
{{- if dig "name" "" (.Values.site | default dict) }}
{{- $readyPath = "/readyz?exclude_on_standby=linearizable_read" }}
{{- end }}
apiVersion: apps/v1
kind: StatefulSet
metadata:
  {{- include "keyway.metadata" (list . "") | nindent 2 }}
spec:
  replicas: {{ int .Values.replicas }}
  serviceName: {{ $name }}-headless
  # No member is ready before the others have started.
  podManagementPolicy: Parallel
  # Without `partition`, a deleted pod that the update has not reached yet would return with the old template.
  updateStrategy: {type: RollingUpdate, rollingUpdate: {partition: 0}}
  selector:
    matchLabels: {{- include "keyway.selector" . | nindent 6 }}
  template:
    metadata:
      labels: {{- merge (include "keyway.selector" . | fromYaml) (.Values.podLabels | default dict) | toYaml | nindent 8 }}
      {{- $annotations := dict "keyway/config-checksum" (include "keyway.settings" . | sha256sum) }}
      {{- $_ := set $annotations "keyway/fallback-config" (include "keyway.fallbackConfig" .) }}
      {{- if or .Values.plugins .Values.initContainers .Values.sidecars }}
      {{- $_ = set $annotations "kubectl.kubernetes.io/default-container" "keyway" }}
      {{- end }}
      annotations: {{- merge $annotations (.Values.podAnnotations | default dict) | toYaml | nindent 8 }}
    spec:
      {{- include "keyway.podSettings" . | nindent 6 }}
      automountServiceAccountToken: {{ include "keyway.mountsToken" . }}
      terminationGracePeriodSeconds: {{ add .Values.safeStopTimeoutSeconds 30 }}
      affinity:
        {{- with .Values.affinity }}
        {{- toYaml . | nindent 8 }}
        {{- else }}
        podAntiAffinity:
          preferredDuringSchedulingIgnoredDuringExecution:
            - weight: 100
              podAffinityTerm:
                topologyKey: kubernetes.io/hostname
                labelSelector:
                  matchLabels: {{- include "keyway.selector" . | nindent 20 }}
        {{- end }}
      {{- with .Values.topologySpreadConstraints }}
      topologySpreadConstraints: {{- toYaml . | nindent 8 }}
      {{- end }}
      {{- with include "keyway.initContainers" . | trim }}
      initContainers: {{- nindent 8 . }}
      {{- end }}
      containers:
        - name: keyway
          image: {{ include "keyway.image" . }}
          imagePullPolicy: {{ .Values.image.pullPolicy }}
          command: [keywayd]
          args:
            - --config=/etc/keyway/config/{{ $configKey }}
            - --log-level={{ .Values.logLevel }}
            - --log-format={{ .Values.logFormat }}
          env:
            - name: KEYWAY_NODE_NAME
              valueFrom:
                fieldRef: {fieldPath: metadata.name}
            - name: KEYWAY_ADVERTISE_CLIENT_URLS
              value: {{ $scheme }}://$(KEYWAY_NODE_NAME).{{ include "keyway.podDomain" . }}:2379
            {{- if eq $scheme "http" }}
            - name: KEYWAY_CLUSTER_TOKEN
              valueFrom:
                secretKeyRef:
                  name: {{ .Values.existingTokenSecret | default (print $name "-token") | quote }}
                  key: cluster-token
            {{- end }}
            {{- range $variable, $value := dict "AWS_ENDPOINT_URL_S3" .Values.s3.endpoint "AWS_REGION" .Values.s3.region }}
            {{- if $value }}
            - {name: {{ $variable }}, value: {{ replace "$" "$$" $value | toJson }}}
            {{- end }}
            {{- end }}
            - {name: KEYWAYCTL_ENDPOINTS, value: $(KEYWAY_ADVERTISE_CLIENT_URLS)}
            {{- include "keyway.clientEnv" . | trim | nindent 12 }}
            {{- with .Values.extraEnv }}
            {{- toYaml . | nindent 12 }}
            {{- end }}
          {{- with .Values.s3.credentialsSecret }}
          envFrom:
            - secretRef: {name: {{ quote . }}}
          {{- end }}
          ports:
            - {name: client, containerPort: 2379}
            - {name: peer, containerPort: 2380}
            - {name: metrics, containerPort: 2381}
          {{- range $probe, $path := dict "startup" "/keyway/alive" "liveness" "/keyway/alive" "readiness" $readyPath }}
          {{ $probe }}Probe:
            {{- dict "httpGet" (dict "path" $path "port" "metrics") | merge (dict) (get $.Values.probes $probe | default dict) | toYaml | nindent 12 }}
          {{- end }}
          resources: {{- toYaml .Values.resources | nindent 12 }}
          securityContext: {{- toYaml .Values.securityContext | nindent 12 }}
          terminationMessagePolicy: FallbackToLogsOnError
          volumeMounts:
            - {name: data, mountPath: /var/lib/keyway}
            - {name: config, mountPath: /etc/keyway/config, readOnly: true}
            - {name: tmp, mountPath: /tmp}
            {{- range $volume, $pair := $secrets }}
            - {name: {{ $volume }}, mountPath: {{ first $pair }}, readOnly: true}
            {{- end }}
            {{- if $backups }}
            - {name: backups, mountPath: /var/backups}
            {{- end }}
            {{- if $restore }}
            - {name: {{ eq $restore $backups | ternary "backups" "restore" }}, mountPath: /var/restore, readOnly: true}
            {{- end }}
            {{- range $i, $plugin := .Values.plugins }}
            - {name: plugin-{{ $i }}, mountPath: {{ include "keyway.pluginDirectory" $plugin.id }}, readOnly: true}
            {{- end }}
            {{- with .Values.extraVolumeMounts }}
            {{- toYaml . | nindent 12 }}
            {{- end }}
        {{- if not (include "keyway.hasNativeSidecars" .) }}
        {{- include "keyway.userContainers" (list . .Values.sidecars dict) | trim | nindent 8 }}
        {{- end }}
      volumes:
        - name: config
          # A later source replaces the file of an earlier one, so the fallback shows only while the key is missing.
          projected:
            sources:
              - downwardAPI:
                  items:
                    - path: {{ $configKey }}
                      fieldRef: {fieldPath: "metadata.annotations['keyway/fallback-config']"}
              - configMap: {name: {{ quote $name }}}
        - name: tmp
          emptyDir: {}
        {{- range $volume, $pair := $secrets }}
        - name: {{ $volume }}
          secret: {secretName: {{ last $pair | quote }}, defaultMode: 288} # Mode 0440.
        {{- end }}
        {{- if $backups }}
        - name: backups
          persistentVolumeClaim: {claimName: {{ quote $backups }}}
        {{- end }}
        {{- if and $restore (ne $restore $backups) }}
        - name: restore
          persistentVolumeClaim: {claimName: {{ quote $restore }}}
        {{- end }}
        {{- range $i, $plugin := .Values.plugins }}
        - name: plugin-{{ $i }}
          emptyDir: {}
        {{- end }}
        {{- with .Values.extraVolumes }}
        {{- toYaml . | nindent 8 }}
        {{- end }}
  volumeClaimTemplates:
    - apiVersion: v1
      kind: PersistentVolumeClaim
      metadata:
        name: data
      spec:
        accessModes: [ReadWriteOnce]
        {{- with .Values.persistence.storageClass }}
        storageClassName: {{ quote . }}
        {{- end }}
        resources:
          requests: {storage: {{ quote .Values.persistence.size }}}
