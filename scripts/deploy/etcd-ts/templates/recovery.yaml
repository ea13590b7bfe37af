{{- if .Values.recovery.enabled }}
# Tells later upgrades that a recovery is in progress, even after the StatefulSet has been deleted.
apiVersion: v1
kind: ConfigMap
metadata:
  name: {{ include "etcd-ts.name" . }}-recovery
  namespace: {{ quote .Release.Namespace }}
  labels:
    {{- include "etcd-ts.labels" . | nindent 4 }}
data:
  member: {{ quote .Values.recovery.member }}
  revision: {{ include "etcd-ts.recoveryRevision" . | quote }}
{{- end }}
