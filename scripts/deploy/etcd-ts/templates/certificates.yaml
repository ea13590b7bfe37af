{{- range $side := list "client" "peer" }}
{{- $tls := get $.Values.tls $side }}
{{- if and $tls.enabled (not $tls.secretName) }}
{{- $name := include "etcd-ts.name" $ }}
---
apiVersion: cert-manager.io/v1
kind: Certificate
metadata:
  name: {{ include "etcd-ts.name" $ }}-{{ $side }}
  namespace: {{ quote $.Release.Namespace }}
  labels:
    {{- include "etcd-ts.labels" $ | nindent 4 }}
spec:
  secretName: {{ $name }}-{{ $side }}-tls
  issuerRef:
    {{- toYaml $.Values.tls.certManager.issuerRef | nindent 4 }}
  duration: {{ $.Values.tls.certManager.duration }}
  renewBefore: {{ $.Values.tls.certManager.renewBefore }}
  privateKey:
    algorithm: ECDSA
    rotationPolicy: Always
  usages: [digital signature, server auth, client auth]
  {{- if eq $side "peer" }}
  commonName: {{ include "etcd-ts.peerCommonName" $ | quote }}
  {{- else }}
  commonName: {{ $name }}-server
  {{- end }}
  dnsNames:
    {{- /* All five names, so that a resize does not have to wait for a new certificate. */}}
    {{- range until 5 }}
    - {{ $name }}-{{ . }}.{{ include "etcd-ts.domain" $ }}
    {{- end }}
    {{- if eq $side "client" }}
    - {{ quote $name }}
    - {{ $name }}.{{ $.Release.Namespace }}
    - {{ $name }}.{{ $.Release.Namespace }}.svc
    - {{ $name }}.{{ $.Release.Namespace }}.svc.{{ $.Values.clusterDomain }}
    - localhost
    {{- end }}
{{- end }}
{{- end }}
