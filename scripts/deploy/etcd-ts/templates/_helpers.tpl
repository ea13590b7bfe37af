{{/* Names, labels and URLs that several objects share. */}}

{{- define "etcd.name" -}}
{{- $default := ternary .Release.Name (printf "%s-etcd" .Release.Name) (contains "etcd" .Release.Name) -}}
{{- $name := .Values.fullnameOverride | default $default -}}
{{- /* A pod's revision label appends 11 characters, and may have 63. */ -}}
{{- if gt (len $name) 52 }}{{ fail (printf "the name %s is longer than 52 characters: set fullnameOverride" $name) }}{{ end -}}
{{- $name -}}
{{- end }}

{{- define "etcd.selector" -}}
app.kubernetes.io/name: {{ .Chart.Name }}
app.kubernetes.io/instance: {{ .Release.Name | quote }}
{{- end }}

{{- define "etcd.labels" -}}
{{ include "etcd.selector" . }}
app.kubernetes.io/version: {{ .Chart.AppVersion | quote }}
app.kubernetes.io/managed-by: {{ .Release.Service }}
helm.sh/chart: {{ printf "%s-%s" .Chart.Name .Chart.Version | replace "+" "_" }}
{{- end }}

{{- define "etcd.image" -}}
{{- $repository := required "set image.repository to the repository to which you have pushed the image" .Values.image.repository -}}
{{- if .Values.image.digest }}{{ $repository }}@{{ .Values.image.digest }}
{{- else }}{{ $repository }}:{{ .Values.image.tag | default .Chart.AppVersion }}
{{- end -}}
{{- end }}

{{/* The DNS domain in which each pod has a name that does not change with its address. */}}
{{- define "etcd.domain" -}}
{{ include "etcd.name" . }}-members.{{ .Release.Namespace }}.svc.{{ .Values.clusterDomain }}
{{- end }}

{{- define "etcd.clientScheme" }}{{ ternary "https" "http" .Values.tls.client.enabled }}{{ end }}
{{- define "etcd.peerScheme" }}{{ ternary "https" "http" .Values.tls.peer.enabled }}{{ end }}

{{/* A pod's own URLs. The kubelet expands $(POD_NAME). */}}
{{- define "etcd.clientUrl" }}{{ include "etcd.clientScheme" . }}://$(POD_NAME).{{ include "etcd.domain" . }}:2379{{ end }}
{{- define "etcd.peerUrl" }}{{ include "etcd.peerScheme" . }}://$(POD_NAME).{{ include "etcd.domain" . }}:2380{{ end }}

{{- define "etcd.initialCluster" -}}
{{- range $i := until (int .Values.members) -}}
{{- $pod := printf "%s-%d" (include "etcd.name" $) $i -}}
{{ if $i }},{{ end }}{{ $pod }}={{ include "etcd.peerScheme" $ }}://{{ $pod }}.{{ include "etcd.domain" $ }}:2380
{{- end -}}
{{- end }}

{{/* The settings that the cluster's stored membership depends on. An upgrade alone cannot change them. */}}
{{- define "etcd.membership" -}}
{{ ternary "a recovering member" (printf "%v members" .Values.members) .Values.recovery.enabled }} at {{ include "etcd.peerScheme" . }}://*.{{ include "etcd.domain" . }}
{{- end }}

{{/* The data of the installed ConfigMap from recovery.yaml. Empty if there is none, and with `helm template`. */}}
{{- define "etcd.installedRecovery" -}}
{{ (lookup "v1" "ConfigMap" .Release.Namespace (printf "%s-recovery" (include "etcd.name" .))).data | default dict | toYaml }}
{{- end }}

{{/* The revision of the release at which the current recovery began. */}}
{{- define "etcd.recoveryRevision" -}}
{{ (include "etcd.installedRecovery" . | fromYaml).revision | default .Release.Revision }}
{{- end }}

{{/* The common name in the peer certificate that cert-manager issues. It may have 64 characters. */}}
{{- define "etcd.peerCommonName" -}}
{{ .Values.tls.peer.allowedCommonName | default (printf "etcd-peer.%s.%s" .Release.Namespace (include "etcd.name" .) | trunc 64) }}
{{- end }}

{{/* The Prometheus job. The alerts and the dashboard expect one job per cluster, with "etcd" in its name. */}}
{{- define "etcd.job" }}etcd/{{ .Release.Namespace }}/{{ include "etcd.name" . }}{{ end }}
