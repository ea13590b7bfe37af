{{- /* The members' account is also their identity for access to a backup bucket. */ -}}
{{- $name := include "etcd-ts.name" . -}}
{{- range $account := list $name (printf "%s-controller" $name) }}
{{- $metadata := dict "name" $account "namespace" $.Release.Namespace "labels" (include "etcd-ts.labels" $ | fromYaml) }}
---
apiVersion: v1
kind: ServiceAccount
metadata:
  {{- toYaml $metadata | nindent 2 }}
  {{- if and (eq $account $name) $.Values.serviceAccountAnnotations }}
  annotations:
    {{- toYaml $.Values.serviceAccountAnnotations | nindent 4 }}
  {{- end }}
automountServiceAccountToken: false
---
apiVersion: rbac.authorization.k8s.io/v1
kind: Role
metadata:
  {{- toYaml $metadata | nindent 2 }}
rules:
  - { apiGroups: [apps], resources: [statefulsets], resourceNames: [{{ quote $name }}], verbs: [get] }
  {{- if ne $account $name }}
  {{- $pods := list }}
  {{- range until 5 }}{{ $pods = append $pods (printf "%s-%d" $name .) }}{{ end }}
  - { apiGroups: [""], resources: [configmaps], resourceNames: [{{ $name }}-state], verbs: [get, patch] }
  - { apiGroups: [""], resources: [pods], verbs: [list] }
  - { apiGroups: [""], resources: [pods], resourceNames: {{ toJson $pods }}, verbs: [delete] }
  - { apiGroups: [""], resources: [pods/eviction], resourceNames: {{ toJson $pods }}, verbs: [create] }
  {{- end }}
---
apiVersion: rbac.authorization.k8s.io/v1
kind: RoleBinding
metadata:
  {{- toYaml $metadata | nindent 2 }}
roleRef: { apiGroup: rbac.authorization.k8s.io, kind: Role, name: {{ quote $account }} }
subjects:
  - { kind: ServiceAccount, name: {{ quote $account }}, namespace: {{ quote $.Release.Namespace }} }
{{- end }}
