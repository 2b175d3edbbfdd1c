# SPDX-License-Identifier: Apache-2.0
#
# `kubeadm init --config kubeadm.yaml` with Keyway as the etcd that kubeadm starts itself, on each control plane node. The
# image is REPOSITORY/etcd:TAG, so push or import Keyway's image under such a name.
apiVersion: kubeadm.k8s.io/v1beta4
kind: ClusterConfiguration
etcd:
  local:
    imageRepository: registry.example.com/keyway
    imageTag: 0.2.0 # A version: `kubeadm upgrade` refuses others.
    dataDir: /var/lib/keyway
    extraArgs:
      - {name: quota-backend-bytes, value: "8589934592"}
      - {name: auto-compaction-retention, value: "1"}
