# The address for clients. It leads only to members that are ready.
apiVersion: v1
kind: Service
metadata:
  name: {{ include "etcd-ts.name" $ | quote }}
  namespace: {{ quote $.Release.Namespace }}
  labels:
    {{- include "etcd-ts.labels" $ | nindent 4 }}
spec:
  selector:
    {{- include "etcd-ts.selector" . | nindent 4 }}
  ports:
    - { name: client, port: 2379, targetPort: client }
---
# Gives each pod its DNS name. Members must reach each other in order to become ready.
apiVersion: v1
kind: Service
metadata:
  name: {{ include "etcd-ts.name" $ }}-members
  namespace: {{ quote $.Release.Namespace }}
  labels:
    {{- include "etcd-ts.labels" $ | nindent 4 }}
    app.kubernetes.io/component: members
spec:
  clusterIP: None
  publishNotReadyAddresses: true
  selector:
    {{- include "etcd-ts.selector" . | nindent 4 }}
  ports:
    - { name: client, port: 2379, targetPort: client }
    - { name: peer, port: 2380, targetPort: peer }
    - { name: metrics, port: 2381, targetPort: metrics }
