{{- $name := include "etcd-ts.name" . -}}
# The controller records here that the cluster exists, and which history it has. Upgrades leave that data alone.
apiVersion: v1
kind: ConfigMap
metadata:
  name: {{ $name }}-state
  namespace: {{ quote .Release.Namespace }}
  labels:
    {{- include "etcd-ts.labels" . | nindent 4 }}
---
# Restarts outdated pods and resizes the cluster. It is ready when it has nothing left to do.
apiVersion: apps/v1
kind: Deployment
metadata:
  name: {{ $name }}-controller
  namespace: {{ quote .Release.Namespace }}
  labels:
    {{- include "etcd-ts.labels" . | nindent 4 }}
spec:
  replicas: 1
  revisionHistoryLimit: 1
  progressDeadlineSeconds: 3600
  selector:
    matchLabels:
      {{- include "etcd-ts.controllerSelector" . | nindent 6 }}
  template:
    metadata:
      labels:
        {{- merge (include "etcd-ts.controllerSelector" . | fromYaml) (dig "podLabels" dict (default dict .Values.controller)) | toYaml | nindent 8 }}
    spec:
      serviceAccountName: {{ $name }}-controller
      {{- include "etcd-ts.podSettings" . | nindent 6 }}
      {{- with .Values.nodeAffinity }}
      affinity:
        nodeAffinity:
          {{- toYaml . | nindent 10 }}
      {{- end }}
      containers:
        - name: controller
          command:
            {{- include "etcd-ts.controllerCommand" . | nindent 12 }}
            - --checksum={{ include "etcd-ts.checksum" . }}
          {{- include "etcd-ts.containerSettings" . | nindent 10 }}
          env:
            {{- include "etcd-ts.env" . | nindent 12 }}
          resources:
            {{- /* With --reuse-values, the defaults are those of the installed chart, which may lack this value. */}}
            {{- dig "resources" (dict "requests" (dict "cpu" "10m" "memory" "64Mi") "limits" (dict "memory" "256Mi")) (default dict .Values.controller) | toYaml | nindent 12 }}
          ports:
            - { name: status, containerPort: 2382 }
          readinessProbe:
            httpGet: { path: /, port: status }
            periodSeconds: 2
            failureThreshold: 1
          volumeMounts:
            - { name: tmp, mountPath: /tmp }
            {{- if .Values.tls.client.enabled }}
            - { name: client-secret, mountPath: /etc/etcd/client, readOnly: true }
            {{- end }}
      volumes:
        - { name: tmp, emptyDir: {} }
        {{- with (include "etcd-ts.secrets" . | fromYaml).client }}
        - name: client-secret
          secret:
            defaultMode: 288 # 0440
            {{- toYaml . | nindent 12 }}
        {{- end }}
