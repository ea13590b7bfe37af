{{- $policy := default dict .Values.networkPolicy -}}
{{- if $policy.enabled -}}
apiVersion: networking.k8s.io/v1
kind: NetworkPolicy
metadata:
  name: {{ include "etcd-ts.name" . | quote }}
  namespace: {{ quote .Release.Namespace }}
  labels:
    {{- include "etcd-ts.labels" . | nindent 4 }}
spec:
  {{- $members := dict "matchLabels" (include "etcd-ts.selector" . | fromYaml) }}
  {{- $controller := dict "matchLabels" (include "etcd-ts.controllerSelector" . | fromYaml) }}
  {{- $own := list (dict "podSelector" $members) (dict "podSelector" $controller) }}
  podSelector: {{ toJson $members }}
  policyTypes: [Ingress]
  ingress:
    - ports: [{ port: 2379 }]
      from: {{ concat $own (dig "clients" (list (dict "podSelector" dict)) $policy) | toJson }}
    - ports: [{ port: 2380 }]
      from: [{ podSelector: {{ toJson $members }} }]
    - ports: [{ port: 2381 }]
      from: {{ concat $own (dig "metrics" (list (dict "namespaceSelector" dict)) $policy) | toJson }}
{{- end }}
