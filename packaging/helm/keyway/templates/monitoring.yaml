{{- /* SPDX-License-Identifier: Apache-2.0 */ -}}
{{- with .Values.monitoring.podMonitor }}
{{- if .enabled }}
---
apiVersion: monitoring.coreos.com/v1
kind: PodMonitor
metadata:
  {{- include "keyway.metadata" (list $ "" .labels) | nindent 2 }}
spec:
  selector:
    matchLabels: {{- include "keyway.selector" $ | nindent 6 }}
  podMetricsEndpoints:
    - port: metrics
      path: /metrics
      interval: {{ quote .interval }}
      relabelings:
        - {action: replace, targetLabel: job, replacement: {{ include "keyway.job" $ | quote }}}
        # A pod's address changes at each restart, and its name does not.
        - {action: replace, targetLabel: instance, sourceLabels: [__meta_kubernetes_pod_name]}
{{- end }}
{{- end }}

{{- with .Values.monitoring.prometheusRule }}
{{- if .enabled }}
---
apiVersion: monitoring.coreos.com/v1
kind: PrometheusRule
metadata:
  {{- include "keyway.metadata" (list $ "" .labels) | nindent 2 }}
spec:
  {{- $job := printf "job=%q" (include "keyway.job" $) }}
  {{- $.Files.Get "monitoring/alerts.yaml" | replace `job=~".*keyway.*"` $job | fromYaml | toYaml | nindent 2 }}
{{- end }}
{{- end }}

{{- with .Values.monitoring.dashboard }}
{{- if .enabled }}
---
apiVersion: v1
kind: ConfigMap
metadata:
  {{- include "keyway.metadata" (list $ "-dashboard" .labels) | nindent 2 }}
data:
  keyway.json: {{ $.Files.Get "monitoring/dashboard.json" | toJson }}
{{- end }}
{{- end }}
