{{- include "etcd-ts.checks" . -}}
apiVersion: apps/v1
kind: StatefulSet
metadata:
  name: {{ include "etcd-ts.name" . | quote }}
  namespace: {{ quote .Release.Namespace }}
  labels:
    {{- include "etcd-ts.labels" . | nindent 4 }}
  annotations:
    # Members are added and removed only while this equals the replicas, so `kubectl scale` removes none.
    etcd-ts/members: {{ ternary "recovery" .Values.members .Values.recovery.enabled | quote }}
    etcd-ts/checksum: {{ include "etcd-ts.checksum" . | quote }}
spec:
  serviceName: {{ include "etcd-ts.name" . }}-members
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
  # A rolling update would stop a pod while one with a lower ordinal is down. The controller restarts the pods instead.
  updateStrategy:
    type: OnDelete
    rollingUpdate: null
  selector:
    matchLabels:
      {{- include "etcd-ts.selector" . | nindent 6 }}
  template:
    metadata:
      labels:
        {{- merge (include "etcd-ts.selector" . | fromYaml) (default dict .Values.podLabels) | toYaml | nindent 8 }}
      {{- with .Values.podAnnotations }}
      annotations:
        {{- toYaml . | nindent 8 }}
      {{- end }}
    spec:
      serviceAccountName: {{ include "etcd-ts.name" . | quote }}
      terminationGracePeriodSeconds: {{ .Values.terminationGracePeriodSeconds }}
      {{- include "etcd-ts.podSettings" . | nindent 6 }}
      {{- $peers := dict "matchLabels" (include "etcd-ts.selector" . | fromYaml) }}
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
            {{- include "etcd-ts.restoreCommand" . | nindent 12 }}
          args:
            {{- include "etcd-ts.restoreArgs" . | nindent 12 }}
          {{- include "etcd-ts.container" . | nindent 10 }}
      {{- end }}
      containers:
        - name: etcd
          command: [/usr/local/bin/etcd]
          args:
            {{- include "etcd-ts.args" . | nindent 12 }}
          {{- include "etcd-ts.container" . | nindent 10 }}
          lifecycle:
            preStop:
              exec:
                # The kubelet does not expand variables in a hook.
                command:
                  - /bin/sh
                  - -c
                  - exec "$0" "$@" --leave="$POD_NAME"
                  {{- include "etcd-ts.controllerCommand" . | nindent 18 }}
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
      {{- with include "etcd-ts.volumes" . | trim }}
      volumes:
        {{- . | nindent 8 }}
      {{- end }}
  volumeClaimTemplates:
    - apiVersion: v1
      kind: PersistentVolumeClaim
      metadata:
        name: data
        annotations:
          # Claim templates are immutable, so the API server rejects an update that changes the peer URLs, whatever
          # tool sends it. The number in it is not the cluster's size.
          etcd-ts/membership: {{ include "etcd-ts.membership" . | quote }}
      spec:
        accessModes: [ReadWriteOnce]
        {{- with .Values.persistence.storageClass | default (default dict .Values.global).storageClass }}
        storageClassName: {{ ternary "" . (eq . "-") | quote }}
        {{- end }}
        resources:
          requests:
            storage: {{ quote .Values.persistence.size }}
