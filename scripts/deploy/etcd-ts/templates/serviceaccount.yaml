# Has no permissions in Kubernetes. It is the identity for access to a backup bucket.
apiVersion: v1
kind: ServiceAccount
metadata:
  name: {{ include "etcd.name" $ | quote }}
  namespace: {{ quote $.Release.Namespace }}
  labels:
    {{- include "etcd.labels" $ | nindent 4 }}
  {{- with .Values.serviceAccountAnnotations }}
  annotations:
    {{- toYaml . | nindent 4 }}
  {{- end }}
automountServiceAccountToken: false
