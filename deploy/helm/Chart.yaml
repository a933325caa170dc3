apiVersion: v2
name: kv
description: A distributed key-value store, with TLS, users and backups
type: application
version: 0.6.0
appVersion: 0.6.0
kubeVersion: ">=1.28.0-0"
