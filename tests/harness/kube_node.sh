#!/bin/bash
# SPDX-License-Identifier: Apache-2.0
# Runs a Kubernetes cluster of one node with containerd until SIGTERM: kube_node.sh PROGRAMS ETCD IMAGE DIRECTORY
# PROGRAMS holds Kubernetes' programs. The node has its own namespaces and control group, so this machine stays as it is.
# It writes the process ID of its first process, as this machine sees it, to DIRECTORY/pid.
set -euo pipefail
programs=$1 etcd=$2 image=$3
cd "$4"

if [ "$$" != 1 ]; then
  export GROUP=keyway-kube-$$
  mapfile -t groups < <(awk -v group="$GROUP" '$3 ~ /^cgroup2?$/ { print $2 "/" group }' /proc/mounts)
  mkdir "${groups[@]}"
  unshare --mount --pid --net --uts --ipc --fork --kill-child "$0" "$@" &
  trap 'kill -KILL $!' TERM
  wait $! || true
  for _ in {1..100}; do # A control group stays busy until its killed processes have exited.
    find "${groups[@]}" -depth -type d -exec rmdir {} + 2>/dev/null || true
    [ -n "$(find "${groups[@]}" -maxdepth 0 2>/dev/null)" ] || break
    sleep 0.1
  done
  exit
fi

read -r pid _ </proc/self/stat
mount -t proc none /proc
hostname node
mkdir -p lib log cni pause
mount -t tmpfs none /run
mount --bind lib /var/lib
mount --bind log /var/log
# The kubelet sets these, and they belong to the whole machine.
for file in vm/{overcommit_memory,panic_on_oom} kernel/{panic,panic_on_oops,keys/root_maxkeys,keys/root_maxbytes}; do
  cp --parents "/proc/sys/$file" /run
  mount --bind "/run/proc/sys/$file" "/proc/sys/$file"
done
mount --make-rshared /
ip link set lo up
ip link add name pods type bridge
ip address add 10.244.0.1/16 dev pods
ip link set pods address 02:00:00:00:00:01 up
echo "$pid" >pid

# host-local assigns addresses in turn, so a recreated pod gets a new one.
cat >cni/pods.conflist <<END
{"cniVersion": "1.0.0", "name": "pods",
 "plugins": [{"type": "bridge", "bridge": "pods", "ipam": {"type": "host-local", "subnet": "10.244.0.0/16"}}]}
END
cat >containerd.toml <<END
version = 2
disabled_plugins = ["io.containerd.internal.v1.opt"]
[plugins."io.containerd.grpc.v1.cri"]
sandbox_image = "docker.io/library/pause:latest"
restrict_oom_score_adj = true # Root may lack the right to lower it.
cni = {bin_dir = "/usr/lib/cni", conf_dir = "$PWD/cni"}
END
cat >kubeconfig <<END
apiVersion: v1
kind: Config
clusters: [{name: test, cluster: {server: "https://127.0.0.1:6443", insecure-skip-tls-verify: true}}]
users: [{name: test, user: {token: secret}}]
contexts: [{name: test, context: {cluster: test, user: test}}]
current-context: test
END
cat >kubelet.yaml <<END
apiVersion: kubelet.config.k8s.io/v1beta1
kind: KubeletConfiguration
authentication: {anonymous: {enabled: true}, webhook: {enabled: false}}
authorization: {mode: AlwaysAllow}
cgroupRoot: /$GROUP
clusterDNS: [10.244.0.1]
clusterDomain: cluster.local
resolvConf: ""
evictionHard: {memory.available: 1Mi}
failSwapOn: false
imageGCHighThresholdPercent: 100
localStorageCapacityIsolation: false
makeIPTablesUtilChains: false
volumePluginDir: /run/volume-plugins
END
chmod 600 kubeconfig
echo secret,admin,admin,system:masters >tokens.csv
openssl ecparam -name prime256v1 -genkey -noout -out accounts.key

containerd --config containerd.toml &>log/containerd.log &
"$etcd" --data-dir /run/etcd &>log/etcd.log &
"$programs/kube-apiserver" --cert-dir=/run/apiserver --etcd-servers=http://127.0.0.1:2379 --advertise-address=10.244.0.1 \
  --token-auth-file=tokens.csv --authorization-mode=AlwaysAllow --service-cluster-ip-range=10.96.0.0/24 \
  --service-account-issuer=https://keyway.test --service-account-key-file=accounts.key \
  --service-account-signing-key-file=accounts.key --kubelet-preferred-address-types=InternalIP \
  --disable-admission-plugins=TaintNodesByCondition &>log/apiserver.log &

echo 'int pause(void); int main(void) { return pause(); }' | gcc -static -x c - -o pause/pause
tar --create --directory=pause --file=layer.tar pause
cat >config.json <<END
{"architecture": "$(dpkg --print-architecture)", "os": "linux", "config": {"Entrypoint": ["/pause"]},
 "rootfs": {"type": "layers", "diff_ids": ["sha256:$(sha256sum <layer.tar | cut --delimiter=' ' --fields=1)"]}}
END
echo '[{"Config": "config.json", "Layers": ["layer.tar"], "RepoTags": ["pause:latest"]}]' >manifest.json
until ctr version &>/dev/null; do sleep 0.2; done
tar --create manifest.json config.json layer.tar | ctr --namespace k8s.io images import -
ctr --namespace k8s.io images import "$image"

until curl --silent --fail --insecure --noproxy '*' --oauth2-bearer secret https://127.0.0.1:6443/readyz; do sleep 0.5; done
controllers=statefulset,job,garbagecollector,endpointslice,disruption,serviceaccount,root-ca-cert-publisher
controllers+=,persistentvolume-binder,pvc-protection,pv-protection
"$programs/kube-controller-manager" --kubeconfig=kubeconfig --leader-elect=false --secure-port=0 \
  --controllers="$controllers" --flex-volume-plugin-dir=/run/volume-plugins &>log/controllers.log &
"$programs/kube-scheduler" --kubeconfig=kubeconfig --leader-elect=false --secure-port=0 &>log/scheduler.log &
"$programs/kubelet" --kubeconfig=kubeconfig --config=kubelet.yaml --node-ip=10.244.0.1 &>log/kubelet.log &
wait -n
