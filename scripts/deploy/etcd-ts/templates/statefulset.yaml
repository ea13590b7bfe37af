{{- include "etcd.checks" . -}}
apiVersion: apps/v1
kind: StatefulSet
metadata:
  name: {{ include "etcd.name" . | quote }}
  namespace: {{ quote .Release.Namespace }}
  labels:
    {{- include "etcd.labels" . | nindent 4 }}
spec:
  serviceName: {{ include "etcd.name" . }}-members
  {{- if .Values.recovery.enabled }}
  replicas: 1
  {{- else }}
  replicas: {{ .Values.members }}
  {{- end }}
  ordinals:
    start: {{ ternary .Values.recovery.member 0 .Values.recovery.enabled }}
  # No member becomes ready without a quorum, so the pods must start together.
  podManagementPolicy: Parallel
  # Peers count a member as healthy after five seconds, and a rejoined learner is ready only once it votes.
  minReadySeconds: 10
  updateStrategy:
    type: RollingUpdate
    rollingUpdate:
      partition: 0
  selector:
    matchLabels:
      {{- include "etcd.selector" . | nindent 6 }}
  template:
    metadata:
      labels:
        {{- merge (include "etcd.selector" . | fromYaml) (default dict .Values.podLabels) | toYaml | nindent 8 }}
      {{- with .Values.podAnnotations }}
      annotations:
        {{- toYaml . | nindent 8 }}
      {{- end }}
    spec:
      serviceAccountName: {{ include "etcd.name" . | quote }}
      automountServiceAccountToken: false
      # A Service named "etcd" would add variables such as ETCD_PORT, which look like settings.
      enableServiceLinks: false
      terminationGracePeriodSeconds: {{ .Values.terminationGracePeriodSeconds }}
      securityContext:
        {{- toYaml .Values.podSecurityContext | nindent 8 }}
      {{- with .Values.image.pullSecrets }}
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
      {{- $peers := dict "matchLabels" (include "etcd.selector" . | fromYaml) }}
      affinity:
        {{- with .Values.nodeAffinity }}
        nodeAffinity:
          {{- toYaml . | nindent 10 }}
        {{- end }}
        podAntiAffinity:
          {{- if eq .Values.antiAffinity "required" }}
          requiredDuringSchedulingIgnoredDuringExecution:
            - topologyKey: kubernetes.io/hostname
              labelSelector: {{ toJson $peers }}
          {{- end }}
          preferredDuringSchedulingIgnoredDuringExecution:
            {{- range list "kubernetes.io/hostname" "topology.kubernetes.io/zone" }}
            - weight: 100
              podAffinityTerm:
                topologyKey: {{ . }}
                labelSelector: {{ toJson $peers }}
            {{- end }}
      {{- if .Values.recovery.restoreFrom }}
      initContainers:
        - name: restore
          command:
            {{- include "etcd.restoreCommand" . | nindent 12 }}
          args:
            {{- include "etcd.restoreArgs" . | nindent 12 }}
          {{- include "etcd.container" . | nindent 10 }}
      {{- end }}
      containers:
        - name: etcd
          command: [/usr/local/bin/etcd]
          args:
            {{- include "etcd.args" . | nindent 12 }}
          {{- include "etcd.container" . | nindent 10 }}
          ports:
            - { name: client, containerPort: 2379 }
            - { name: peer, containerPort: 2380 }
            - { name: metrics, containerPort: 2381 }
          # A start may have to wait for peers or for a quorum, and a restart would not help. This allows an hour.
          startupProbe:
            httpGet: { path: /livez, port: metrics }
            periodSeconds: 2
            timeoutSeconds: 2
            failureThreshold: 1800
          # /livez does not depend on a quorum.
          livenessProbe:
            httpGet: { path: /livez, port: metrics }
            periodSeconds: 10
            timeoutSeconds: 10
            failureThreshold: 6
          readinessProbe:
            httpGet: { path: /readyz, port: metrics }
            periodSeconds: 5
            timeoutSeconds: 5
            failureThreshold: 2
      {{- with include "etcd.volumes" . | trim }}
      volumes:
        {{- . | nindent 8 }}
      {{- end }}
  volumeClaimTemplates:
    - apiVersion: v1
      kind: PersistentVolumeClaim
      metadata:
        name: data
        annotations:
          # Claim templates are immutable, so the API server rejects an update that changes the membership, whatever
          # tool sends it. To resize the cluster, see docs/helm.md#resize-the-cluster.
          etcd-ts/membership: {{ include "etcd.membership" . | quote }}
      spec:
        accessModes: [ReadWriteOnce]
        {{- with .Values.persistence.storageClass }}
        storageClassName: {{ quote . }}
        {{- end }}
        resources:
          requests:
            storage: {{ quote .Values.persistence.size }}
