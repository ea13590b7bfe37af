{{/* Names, labels and URLs that several objects share. */}}

{{/* Volumes are found by this name, so a change to its default would give existing releases an empty cluster. */}}
{{- define "etcd-ts.name" -}}
{{- $default := ternary .Release.Name (printf "%s-etcd" .Release.Name) (contains "etcd" .Release.Name) -}}
{{- $name := .Values.fullnameOverride | default $default -}}
{{- /* A pod's revision label appends 11 characters, and may have 63. */ -}}
{{- if gt (len $name) 52 }}{{ fail (printf "the name %s is longer than 52 characters: set fullnameOverride" $name) }}{{ end -}}
{{- $name -}}
{{- end }}

{{- define "etcd-ts.selector" -}}
app.kubernetes.io/name: {{ .Chart.Name }}
app.kubernetes.io/instance: {{ .Release.Name | quote }}
{{- end }}

{{- define "etcd-ts.controllerSelector" -}}
app.kubernetes.io/name: {{ .Chart.Name }}-controller
app.kubernetes.io/instance: {{ .Release.Name | quote }}
{{- end }}

{{/* Pairs a controller with the StatefulSet of the same upgrade. */}}
{{- define "etcd-ts.checksum" }}{{ list .Values .Chart.Version .Chart.AppVersion | toJson | sha256sum }}{{ end }}

{{- define "etcd-ts.labels" -}}
{{ include "etcd-ts.selector" . }}
app.kubernetes.io/version: {{ .Chart.AppVersion | quote }}
app.kubernetes.io/managed-by: {{ .Release.Service }}
helm.sh/chart: {{ printf "%s-%s" .Chart.Name .Chart.Version | replace "+" "_" }}
{{- end }}

{{- define "etcd-ts.image" -}}
{{- $repository := required "set image.repository to the repository to which you have pushed the image" .Values.image.repository -}}
{{- with (default dict .Values.global).imageRegistry -}}
{{- $repository = printf "%s/%s" (trimSuffix "/" .) (regexReplaceAll "^([^/]*[.:][^/]*|localhost)/" $repository "") -}}
{{- end -}}
{{- if .Values.image.digest }}{{ $repository }}@{{ .Values.image.digest }}
{{- else }}{{ $repository }}:{{ .Values.image.tag | default .Chart.AppVersion }}
{{- end -}}
{{- end }}

{{/* The DNS domain in which each pod has a name that does not change with its address. */}}
{{- define "etcd-ts.domain" -}}
{{ include "etcd-ts.name" . }}-members.{{ .Release.Namespace }}.svc.{{ .Values.clusterDomain }}
{{- end }}

{{- define "etcd-ts.clientScheme" }}{{ ternary "https" "http" .Values.tls.client.enabled }}{{ end }}
{{- define "etcd-ts.peerScheme" }}{{ ternary "https" "http" .Values.tls.peer.enabled }}{{ end }}

{{/* A pod's own URLs. The kubelet expands $(POD_NAME). */}}
{{- define "etcd-ts.clientUrl" }}{{ include "etcd-ts.clientScheme" . }}://$(POD_NAME).{{ include "etcd-ts.domain" . }}:2379{{ end }}
{{- define "etcd-ts.peerUrl" }}{{ include "etcd-ts.peerScheme" . }}://$(POD_NAME).{{ include "etcd-ts.domain" . }}:2380{{ end }}

{{- define "etcd-ts.initialCluster" -}}
{{- range $i := until (int .Values.members) -}}
{{- $pod := printf "%s-%d" (include "etcd-ts.name" $) $i -}}
{{ if $i }},{{ end }}{{ $pod }}={{ include "etcd-ts.peerScheme" $ }}://{{ $pod }}.{{ include "etcd-ts.domain" $ }}:2380
{{- end -}}
{{- end }}

{{- define "etcd-ts.installedMembership" -}}
{{- with lookup "apps/v1" "StatefulSet" .Release.Namespace (include "etcd-ts.name" .) -}}
{{ dig "metadata" "annotations" "etcd-ts/membership" "another membership" (first .spec.volumeClaimTemplates | default dict) }}
{{- end -}}
{{- end }}

{{/*
The settings that an upgrade cannot change. The number is not the cluster's size. The text is in an immutable field, so
an installed StatefulSet keeps the number that it has.
*/}}
{{- define "etcd-ts.membership" -}}
{{- $number := include "etcd-ts.installedMembership" . | regexFind "^[0-9]" | default 3 -}}
{{ ternary "a recovering member" (printf "%v members" $number) .Values.recovery.enabled }} at {{ include "etcd-ts.peerScheme" . }}://*.{{ include "etcd-ts.domain" . }}
{{- end }}

{{/* The data of the installed ConfigMap from recovery.yaml. Empty if there is none, and with `helm template`. */}}
{{- define "etcd-ts.installedRecovery" -}}
{{ (lookup "v1" "ConfigMap" .Release.Namespace (printf "%s-recovery" (include "etcd-ts.name" .))).data | default dict | toYaml }}
{{- end }}

{{/* The revision of the release at which the current recovery began. */}}
{{- define "etcd-ts.recoveryRevision" -}}
{{ (include "etcd-ts.installedRecovery" . | fromYaml).revision | default .Release.Revision }}
{{- end }}

{{/* The common name in the peer certificate that cert-manager issues. It may have 64 characters. */}}
{{- define "etcd-ts.peerCommonName" -}}
{{ .Values.tls.peer.allowedCommonName | default (printf "etcd-peer.%s.%s" .Release.Namespace (include "etcd-ts.name" .) | trunc 64) }}
{{- end }}

{{/* The Prometheus job. The alerts and the dashboard expect one job per cluster, with "etcd" in its name. */}}
{{- define "etcd-ts.job" }}etcd/{{ .Release.Namespace }}/{{ include "etcd-ts.name" . }}{{ end }}
