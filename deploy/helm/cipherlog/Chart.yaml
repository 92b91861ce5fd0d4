apiVersion: v2
name: cipherlog
description: A replicated log of encrypted commands
type: application
version: 0.7.0
appVersion: 0.7.0
kubeVersion: '>=1.27.0-0'
