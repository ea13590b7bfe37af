{{- /* A budget for a single member would either block every drain or protect nothing. */ -}}
{{- if gt (int .Values.members) 1 -}}
apiVersion: policy/v1
kind: PodDisruptionBudget
metadata:
  name: {{ include "etcd-ts.name" $ | quote }}
  namespace: {{ quote $.Release.Namespace }}
  labels:
    {{- include "etcd-ts.labels" $ | nindent 4 }}
spec:
  maxUnavailable: 1
  selector:
    matchLabels:
      {{- include "etcd-ts.selector" . | nindent 6 }}
{{- end }}
