# SPDX-License-Identifier: Apache-2.0
#
# Makes kubeadm start Keyway in place of etcd on each control plane node: `kubeadm init --config kubeadm.yaml`.
# kubeadm pulls the image REPOSITORY/etcd:TAG, so push or import Keyway's image under that name.
apiVersion: kubeadm.k8s.io/v1beta4
kind: ClusterConfiguration
etcd:
  local:
    imageRepository: registry.example.com/keyway
    imageTag: 0.8.0 # `kubeadm upgrade` rejects a tag that is not a version number.
    dataDir: /var/lib/keyway
    extraArgs:
      - {name: quota-backend-bytes, value: "8589934592"}
      - {name: auto-compaction-retention, value: "1"}
