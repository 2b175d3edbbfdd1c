# SPDX-License-Identifier: Apache-2.0
apiVersion: v2
name: keyway
description: A Keyway cluster, a strongly consistent key-value store that serves etcd's v3 API
type: application
version: 0.8.0
appVersion: 0.8.0
kubeVersion: ">=1.27.0-0"
keywords: [etcd, key-value, raft]
