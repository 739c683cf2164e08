apiVersion: v2
name: e2d
description: An etcd cluster that heals itself and keeps backups
type: application
# A release replaces this with e2d's version.
version: 0.0.0
# For minReadySeconds in a StatefulSet.
kubeVersion: ">=1.25.0-0"
