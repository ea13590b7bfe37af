apiVersion: v2
name: etcd-ts
description: An etcd-compatible key-value store, as a cluster of one, three or five members
type: application
version: 0.1.0
# The default image tag: etcd's version, followed by that of etcd-ts as one number.
appVersion: 3.7.5-100
# Recovery sets the StatefulSet's start ordinal.
kubeVersion: ">=1.27.0-0"
