{{/* The parts of the pods: flags, environment and volumes. */}}

{{- define "etcd-ts.args" -}}
- --name=$(POD_NAME)
- --data-dir=/var/lib/etcd/data
- --listen-client-urls={{ include "etcd-ts.clientScheme" . }}://0.0.0.0:2379
- --listen-peer-urls={{ include "etcd-ts.peerScheme" . }}://0.0.0.0:2380
- --listen-metrics-urls=http://0.0.0.0:2381
- --advertise-client-urls={{ include "etcd-ts.clientUrl" . }}
- --initial-advertise-peer-urls={{ include "etcd-ts.peerUrl" . }}
- --initial-cluster={{ include "etcd-ts.initialCluster" . }}
- --initial-cluster-state={{ ternary "new" "existing" (and .Values.allowBootstrap (not .Values.recovery.enabled)) }}
- --rejoin-after-loss
- --wait-for-peers
- --check-membership
- --contain-growth
{{- /* Several members may be rejoining. Every member must have the same limit. */}}
- --max-learners=4
- --auto-maintenance={{ .Values.autoMaintenance }}
{{- with .Values.autoCompactionRetention }}
- --auto-compaction-retention={{ . }}
{{- end }}
{{- if and .Values.recovery.enabled (not .Values.recovery.restoreFrom) }}
- --force-new-cluster
- --force-new-cluster-keep-wal
{{- end }}
{{- if .Values.tls.client.enabled }}
- --cert-file=/etc/etcd/client/tls.crt
- --key-file=/etc/etcd/client/tls.key
{{- if .Values.tls.client.requireCertificate }}
- --trusted-ca-file=/etc/etcd/client/ca.crt
- --client-cert-auth
{{- end }}
{{- end }}
{{- if .Values.tls.peer.enabled }}
- --peer-cert-file=/etc/etcd/peer/tls.crt
- --peer-key-file=/etc/etcd/peer/tls.key
- --peer-trusted-ca-file=/etc/etcd/peer/ca.crt
- --peer-client-cert-auth
{{- if or .Values.tls.peer.allowedCommonName (not .Values.tls.peer.secretName) }}
- {{ printf "--peer-cert-allowed-cn=%s" (include "etcd-ts.peerCommonName" .) | quote }}
{{- end }}
{{- end }}
{{- if .Values.auth.enabled }}
- --auth-root-password-file=/etc/etcd/auth/password
{{- end }}
{{- with .Values.backup.to }}
- {{ printf "--backup-to=%s" . | quote }}
- --backup-interval={{ $.Values.backup.interval }}
- --backup-retention={{ $.Values.backup.retention }}
{{- if $.Values.backup.encryptionSecretName }}
- --backup-encryption-key-file=/etc/etcd/backup/backup.key
{{- end }}
{{- end }}
{{- range .Values.extraArgs }}
- {{ quote . }}
{{- end }}
{{- end }}

{{/*
Runs etcdutl, unless this recovery has already restored the volume. The mark is written last, so an interrupted restore
is repeated. etcdutl rejects a volume with any other data.
*/}}
{{- define "etcd-ts.restoreCommand" -}}
- /bin/sh
- -ec
- |
  mark=/var/lib/etcd/data/member/restored
  restore=$1
  shift
  if [ -f $mark ] && read -r completed <$mark && [ "$completed" = "$restore" ]; then
    echo "already restored: $restore"
    exit
  fi
  /usr/local/bin/etcdutl "$@"
  printf '%s\n' "$restore" >$mark
- restore
- {{ printf "%s at release revision %s" .Values.recovery.restoreFrom (include "etcd-ts.recoveryRevision" .) | quote }}
{{- end }}

{{- define "etcd-ts.restoreArgs" -}}
- snapshot
- restore
- {{ quote .Values.recovery.restoreFrom }}
- --name=$(POD_NAME)
- --data-dir=/var/lib/etcd/data
- --initial-cluster=$(POD_NAME)={{ include "etcd-ts.peerUrl" . }}
- --initial-advertise-peer-urls={{ include "etcd-ts.peerUrl" . }}
- --bump-revision=now
- --mark-compacted
{{- with .Values.backup.to }}
- {{ printf "--backup-to=%s" . | quote }}
{{- end }}
{{- if .Values.backup.encryptionSecretName }}
- --backup-encryption-key-file=/etc/etcd/backup/backup.key
{{- end }}
{{- range compact (splitList " " (default "" .Values.recovery.restoreFlags)) }}
- {{ quote . }}
{{- end }}
{{- end }}

{{/* What the pods of the members and the controller have in common. */}}
{{- define "etcd-ts.podSettings" -}}
automountServiceAccountToken: true
# A Service named "etcd" would add variables such as ETCD_PORT, which look like settings.
enableServiceLinks: false
securityContext:
  {{- toYaml .Values.podSecurityContext | nindent 8 }}
{{- $pullSecrets := default list .Values.image.pullSecrets }}
{{- range (default dict .Values.global).imagePullSecrets }}
{{- $pullSecrets = append $pullSecrets (ternary (dict "name" .) . (kindIs "string" .)) }}
{{- end }}
{{- with uniq $pullSecrets }}
imagePullSecrets:
  {{- toYaml . | nindent 8 }}
{{- end }}
{{- with .Values.priorityClassName }}
priorityClassName: {{ quote . }}
{{- end }}
{{- with .Values.nodeSelector }}
nodeSelector:
  {{- toYaml . | nindent 8 }}
{{- end }}
{{- with .Values.tolerations }}
tolerations:
  {{- toYaml . | nindent 8 }}
{{- end }}
{{- end }}

{{- define "etcd-ts.containerSettings" -}}
image: {{ include "etcd-ts.image" . | quote }}
imagePullPolicy: {{ .Values.image.pullPolicy }}
securityContext:
  allowPrivilegeEscalation: false
  readOnlyRootFilesystem: true
  capabilities:
    drop: [ALL]
terminationMessagePolicy: FallbackToLogsOnError
{{- end }}

{{/* The ETCDCTL_ variables serve the controller, the preStop hook and `kubectl exec POD -- etcdctl`. */}}
{{- define "etcd-ts.env" -}}
- name: POD_NAME
  valueFrom:
    fieldRef:
      fieldPath: metadata.name
- name: ETCDCTL_ENDPOINTS
  value: {{ include "etcd-ts.clientUrl" . }}
{{- if .Values.tls.client.enabled }}
- name: ETCDCTL_CACERT
  value: /etc/etcd/client/ca.crt
{{- if .Values.tls.client.requireCertificate }}
- name: ETCDCTL_CERT
  value: /etc/etcd/client/tls.crt
- name: ETCDCTL_KEY
  value: /etc/etcd/client/tls.key
{{- end }}
{{- end }}
{{- if .Values.auth.enabled }}
- name: ETCDCTL_USER
  value: root
- name: ETCDCTL_PASSWORD
  valueFrom:
    secretKeyRef:
      name: {{ quote .Values.auth.secretName }}
      key: {{ quote .Values.auth.secretKey }}
{{- end }}
{{- with .Values.extraEnv }}
{{ toYaml . }}
{{- end }}
{{- end }}

{{- define "etcd-ts.controllerCommand" -}}
- /usr/local/bin/etcdctl
- statefulset
- --name={{ include "etcd-ts.name" . }}
- --client-url={{ include "etcd-ts.clientUrl" . | replace "$(POD_NAME)" "*" }}
- --peer-url={{ include "etcd-ts.peerUrl" . | replace "$(POD_NAME)" "*" }}
{{- end }}

{{/* Not empty if extraVolumeMounts provides /tmp. */}}
{{- define "etcd-ts.hasOwnTmp" -}}
{{ range .Values.extraVolumeMounts }}{{ if eq (clean (toString .mountPath)) "/tmp" }}true{{ end }}{{ end }}
{{- end }}

{{/* What the server and the restore have in common. */}}
{{- define "etcd-ts.container" -}}
{{ include "etcd-ts.containerSettings" . }}
env:
  {{- include "etcd-ts.env" . | nindent 2 }}
  # The kubelet reads this at each start of the container, so the pods need no restart when it is recorded.
  - name: ETCD_EXPECTED_HISTORY
    {{- if .Values.recovery.enabled }}
    value: any
    {{- else }}
    valueFrom:
      configMapKeyRef: { name: {{ include "etcd-ts.name" . }}-state, key: history, optional: true }
    {{- end }}
{{- with .Values.backup.envSecretName }}
envFrom:
  - secretRef:
      name: {{ quote . }}
{{- end }}
resources:
  {{- toYaml .Values.resources | nindent 2 }}
volumeMounts:
  - name: data
    mountPath: /var/lib/etcd
  {{- if not (include "etcd-ts.hasOwnTmp" .) }}
  - name: etcd-tmp
    mountPath: /tmp
  {{- end }}
  {{- /* Secrets are mounted as directories, because the kubelet does not update a subPath. */}}
  {{- range $name, $_ := include "etcd-ts.secrets" . | fromYaml }}
  - name: {{ $name }}-secret
    mountPath: /etc/etcd/{{ $name }}
    readOnly: true
  {{- end }}
  {{- if .Values.backup.claimName }}
  - name: backup
    mountPath: /backup
  {{- end }}
  {{- with .Values.extraVolumeMounts }}
  {{- toYaml . | nindent 2 }}
  {{- end }}
{{- end }}

{{/* The Secret volumes, by their directory below /etc/etcd. */}}
{{- define "etcd-ts.secrets" -}}
{{- range $side := list "client" "peer" }}
{{- $tls := get $.Values.tls $side }}
{{- if $tls.enabled }}
{{ $side }}:
  secretName: {{ $tls.secretName | default (printf "%s-%s-tls" (include "etcd-ts.name" $) $side) | quote }}
{{- end }}
{{- end }}
{{- if .Values.auth.enabled }}
auth:
  secretName: {{ quote .Values.auth.secretName }}
  items:
    - key: {{ quote .Values.auth.secretKey }}
      path: password
{{- end }}
{{- with .Values.backup.encryptionSecretName }}
backup:
  secretName: {{ quote . }}
{{- end }}
{{- end }}

{{- define "etcd-ts.volumes" -}}
{{- if not (include "etcd-ts.hasOwnTmp" .) }}
- name: etcd-tmp
  emptyDir: {}
{{- end }}
{{- range $name, $secret := include "etcd-ts.secrets" . | fromYaml }}
- name: {{ $name }}-secret
  secret:
    defaultMode: 288 # 0440
    {{- toYaml $secret | nindent 4 }}
{{- end }}
{{- with .Values.backup.claimName }}
- name: backup
  persistentVolumeClaim:
    claimName: {{ quote . }}
{{- end }}
{{- with .Values.extraVolumes }}
{{ toYaml . }}
{{- end }}
{{- end }}
