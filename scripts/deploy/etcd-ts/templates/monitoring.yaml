{{- with .Values.monitoring.serviceMonitor }}
{{- if .enabled }}
---
apiVersion: monitoring.coreos.com/v1
kind: ServiceMonitor
metadata:
  name: {{ include "etcd-ts.name" $ | quote }}
  namespace: {{ quote $.Release.Namespace }}
  labels:
    {{- include "etcd-ts.labels" $ | nindent 4 }}
    {{- with .labels }}
    {{- toYaml . | nindent 4 }}
    {{- end }}
spec:
  selector:
    matchLabels:
      {{- include "etcd-ts.selector" $ | nindent 6 }}
      app.kubernetes.io/component: members
  endpoints:
    - port: metrics
      interval: {{ .interval }}
      relabelings:
        - { action: replace, targetLabel: job, replacement: {{ include "etcd-ts.job" $ | quote }} }
        # A pod's name, unlike its address, survives a restart.
        - { action: replace, targetLabel: instance, sourceLabels: [__meta_kubernetes_pod_name] }
{{- end }}
{{- end }}

{{- with .Values.monitoring.alerts }}
{{- if .enabled }}
---
apiVersion: monitoring.coreos.com/v1
kind: PrometheusRule
metadata:
  name: {{ include "etcd-ts.name" $ | quote }}
  namespace: {{ quote $.Release.Namespace }}
  labels:
    {{- include "etcd-ts.labels" $ | nindent 4 }}
    {{- with .labels }}
    {{- toYaml . | nindent 4 }}
    {{- end }}
spec:
  {{- /* Each release alerts only on its own cluster. */}}
  {{- $rules := $.Files.Get "files/alerts.yml" | required "files/alerts.yml is missing" }}
  {{- $rules | replace "job=~\".*etcd.*\"" (printf "job=%q" (include "etcd-ts.job" $)) | fromYaml | toYaml | nindent 2 }}
{{- end }}
{{- end }}

{{- with .Values.monitoring.dashboard }}
{{- if .enabled }}
---
apiVersion: v1
kind: ConfigMap
metadata:
  name: {{ include "etcd-ts.name" $ }}-dashboard
  namespace: {{ quote $.Release.Namespace }}
  labels:
    {{- include "etcd-ts.labels" $ | nindent 4 }}
    {{- with .labels }}
    {{- toYaml . | nindent 4 }}
    {{- end }}
data:
  etcd-ts.json: {{ $.Files.Get "files/dashboard.json" | required "files/dashboard.json is missing" | quote }}
{{- end }}
{{- end }}
