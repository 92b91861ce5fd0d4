{{- $enabled := toString .Values.monitoring.enabled }}
{{- if or (eq $enabled "true") (and (eq $enabled "auto") (.Capabilities.APIVersions.Has "monitoring.coreos.com/v1/PrometheusRule")) }}
{{- $job := printf "%s/%s" .Release.Namespace .Release.Name }}
{{- $labels := merge (include "cipherlog.labels" (list . "monitoring") | fromYaml) .Values.monitoring.labels }}
apiVersion: monitoring.coreos.com/v1
kind: PodMonitor
metadata:
  name: {{ .Release.Name }}
  labels: {{ toJson $labels }}
spec:
  selector:
    matchLabels: {{- include "cipherlog.labels" (list . "node") | nindent 6 }}
  podMetricsEndpoints:
    - port: api
      scheme: https
      interval: 15s
      # The certificates of nodes are self-signed.
      tlsConfig: { insecureSkipVerify: true }
      relabelings: [{ action: replace, targetLabel: job, replacement: {{ $job }} }]
---
apiVersion: monitoring.coreos.com/v1
kind: PrometheusRule
metadata:
  name: {{ .Release.Name }}
  labels: {{ toJson $labels }}
{{- /* alerts.yaml equals deploy/prometheus-alerts.yaml, which a test checks. Each release gets the rules for its own job. */}}
{{- $rules := .Files.Get "alerts.yaml" | fromYaml }}
{{- range $rules.groups }}
{{- range .rules }}
{{- $expr := trim .expr | replace "job=\"cipherlog\"" (printf "job=%q" $job) }}
{{- $_ := set . "expr" (hasPrefix "absent(" $expr | ternary $expr (printf "(%s) and on (job) up{job=%q}" $expr $job)) }}
{{- end }}
{{- end }}
spec: {{- toYaml $rules | nindent 2 }}
{{- end }}
