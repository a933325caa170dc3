{{- if .Values.monitoring.enabled }}
{{- $secret := print .Release.Name "-prometheus" }}
apiVersion: monitoring.coreos.com/v1
kind: PodMonitor
metadata:
  name: {{ .Release.Name }}
  labels: {{ toJson .Values.monitoring.labels }}
spec:
  # The alert rules expect the job kv.
  jobLabel: app.kubernetes.io/name
  selector:
    matchLabels: {{ include "kv.labels" . | nindent 6 }}
  podMetricsEndpoints:
    - port: kv
      scheme: https
      tlsConfig:
        serverName: {{ .Release.Name }}.{{ .Release.Namespace }}.svc
        ca: { secret: { name: {{ $secret }}, key: ca.crt } }
        cert: { secret: { name: {{ $secret }}, key: tls.crt } }
        keySecret: { name: {{ $secret }}, key: tls.key }
{{- with .Values.monitoring.rules }}
---
apiVersion: monitoring.coreos.com/v1
kind: PrometheusRule
metadata:
  name: {{ $.Release.Name }}
  labels: {{ toJson $.Values.monitoring.labels }}
spec: {{ fromYaml . | toJson }}
{{- end }}
{{- end }}
