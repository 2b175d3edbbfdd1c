# SPDX-License-Identifier: Apache-2.0
#
# Runs Keyway as the etcd of a new control plane. This is kubeadm's static pod with Keyway's image.
# Replace 10.0.0.1 and control-plane with your node's address and name, copy the file to /etc/kubernetes/manifests/, and run
#
#   kubeadm init --config kubeadm.yaml --skip-phases=etcd \
#     --ignore-preflight-errors=FileAvailable--etc-kubernetes-manifests-etcd.yaml
#
# Do not omit --config. `kubeadm upgrade` and `kubeadm reset` take the image and the data directory from kubeadm's
# configuration, so both must be the same here and in kubeadm.yaml.
apiVersion: v1
kind: Pod
metadata:
  name: etcd
  namespace: kube-system
  labels:
    component: etcd
    tier: control-plane
  annotations:
    kubeadm.kubernetes.io/etcd.advertise-client-urls: https://10.0.0.1:2379
spec:
  hostNetwork: true
  priorityClassName: system-node-critical
  securityContext:
    seccompProfile:
      type: RuntimeDefault
  containers:
    - name: etcd
      image: registry.example.com/keyway/etcd:0.8.0
      imagePullPolicy: IfNotPresent
      command:
        - etcd
        - --advertise-client-urls=https://10.0.0.1:2379
        - --auto-compaction-retention=1
        - --cert-file=/etc/kubernetes/pki/etcd/server.crt
        - --client-cert-auth=true
        - --data-dir=/var/lib/keyway
        - --initial-advertise-peer-urls=https://10.0.0.1:2380
        - --initial-cluster=control-plane=https://10.0.0.1:2380
        - --key-file=/etc/kubernetes/pki/etcd/server.key
        - --listen-client-urls=https://127.0.0.1:2379,https://10.0.0.1:2379
        - --listen-metrics-urls=http://127.0.0.1:2381
        - --listen-peer-urls=https://10.0.0.1:2380
        - --name=control-plane
        - --peer-cert-file=/etc/kubernetes/pki/etcd/peer.crt
        - --peer-client-cert-auth=true
        - --peer-key-file=/etc/kubernetes/pki/etcd/peer.key
        - --peer-trusted-ca-file=/etc/kubernetes/pki/etcd/ca.crt
        - --quota-backend-bytes=8589934592
        - --trusted-ca-file=/etc/kubernetes/pki/etcd/ca.crt
        - --watch-progress-notify-interval=5s
      startupProbe:
        httpGet: {host: 127.0.0.1, path: /readyz, port: 2381, scheme: HTTP}
        failureThreshold: 24
        periodSeconds: 10
        timeoutSeconds: 15
      livenessProbe:
        httpGet: {host: 127.0.0.1, path: /livez, port: 2381, scheme: HTTP}
        failureThreshold: 8
        periodSeconds: 10
        timeoutSeconds: 15
      readinessProbe:
        httpGet: {host: 127.0.0.1, path: /readyz, port: 2381, scheme: HTTP}
        failureThreshold: 3
        periodSeconds: 1
        timeoutSeconds: 15
      resources:
        requests: {cpu: 100m, memory: 100Mi}
      volumeMounts:
        - {mountPath: /var/lib/keyway, name: etcd-data}
        - {mountPath: /etc/kubernetes/pki/etcd, name: certificates, readOnly: true}
  volumes:
    - name: etcd-data # `kubeadm reset` looks for this name if the API server is down.
      hostPath: {path: /var/lib/keyway, type: DirectoryOrCreate}
    - name: certificates
      hostPath: {path: /etc/kubernetes/pki/etcd, type: DirectoryOrCreate}
