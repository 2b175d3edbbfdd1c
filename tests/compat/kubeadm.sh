#!/bin/bash
# SPDX-License-Identifier: Apache-2.0
# kubeadm makes a control plane of three nodes whose etcd is Keyway, loses one of the etcds, upgrades a node and resets
# another: kubeadm.sh PROGRAMS IMAGE. With KEYWAY_STATIC_POD=1, the first node starts from packaging/kubernetes/etcd.yaml.
# With KEYWAY_ADOPTION_PROGRAMS, the control plane starts on etcd instead, and goes through kubeadm_adoption.sh.
# PROGRAMS: the folder with those of Kubernetes. IMAGE: Keyway's, of `make package`.
# Needs root and the Debian packages containerd and iproute2. The nodes are namespaces of this machine, which stays as it is.
set -euo pipefail

hierarchies() { awk '$3 ~ /^cgroup2?$/ { print $2 "/keyway-kubeadm" }' /proc/mounts; }

if [ "$$" != 1 ]; then
  type containerd runc ip gcc >/dev/null
  PROGRAMS=$(realpath -e "$1") IMAGE=$(realpath -e "$2")
  WORK=$(mktemp -d)
  export PROGRAMS IMAGE WORK
  clean() {
    for _ in {1..50}; do # Who has been killed may still be there.
      find $(hierarchies) -depth -type d -exec rmdir {} + 2>/dev/null && break
      sleep 0.1
    done
    rm -rf "$WORK"
  }
  trap clean EXIT
  mkdir -p $(hierarchies | sed 's/$/\/cp1/; p; s/1$/2/; p; s/2$/3/')
  timeout --foreground --signal=KILL 900 unshare --mount --pid --fork --kill-child --mount-proc --net "$0"
  exit
fi

# The first process of a node.
machine() {
  local name=$1 address=$2 file
  hostname "$name"
  # Its root is this machine's, and what is written goes elsewhere. Images cannot lie on an overlay.
  mkdir -p "$WORK/$name"/{memory,disk,root}
  mount -t tmpfs tmpfs "$WORK/$name/memory"
  mkdir "$WORK/$name"/memory/{upper,work}
  mount -t overlay -o "lowerdir=/,upperdir=$WORK/$name/memory/upper,workdir=$WORK/$name/memory/work" overlay "$WORK/$name/root"
  cd "$WORK/$name/root"
  for file in proc sys dev; do mount --rbind "/$file" "$file"; done
  mount -t tmpfs tmpfs run
  mount --bind "$WORK/$name/disk" var/lib
  mount --bind "$PROGRAMS" usr/local/bin
  # The kubelet sets these, and they are of the whole machine.
  for file in vm/{overcommit_memory,panic_on_oom} kernel/{panic,panic_on_oops,keys/root_maxkeys,keys/root_maxbytes}; do
    cp --parents "/proc/sys/$file" run
    mount --bind "run/proc/sys/$file" "proc/sys/$file"
  done
  pivot_root . mnt
  umount --lazy /mnt
  mount --make-rshared /

  until ip address add "$address/24" dev eth0 2>/dev/null; do sleep 0.1; done
  ip link set lo up
  ip link set eth0 up
  ip route add default dev eth0
  echo 1 >/proc/sys/net/ipv4/ip_forward
  printf '%s\n' '127.0.0.1 localhost' '10.0.0.1 cp1' '10.0.0.2 cp2' '10.0.0.3 cp3' >/etc/hosts
  mkdir -p /etc/containerd /etc/cni/net.d
  # All pods here use the network of their node.
  echo '{"cniVersion": "1.0.0", "name": "none", "plugins": [{"type": "loopback"}]}' >/etc/cni/net.d/none.conflist
  cat >/etc/containerd/config.toml <<END
version = 2
[plugins."io.containerd.grpc.v1.cri"]
sandbox_image = "$PAUSE"
restrict_oom_score_adj = true # Root may lack the right to lower it.
END
  containerd &>/var/lib/containerd.log &
  # kubeadm creates these files before it writes them.
  until [ -s /var/lib/kubelet/kubeadm-flags.env ] && [ -s /var/lib/kubelet/config.yaml ]; do sleep 0.2; done
  # By default, the kubelet deletes unused images when the disk is 85 % full, and these nodes cannot pull them again.
  until [ -e /run/kubelet.stopped ]; do
    . /var/lib/kubelet/kubeadm-flags.env # As in systemd's unit, each start reads the file again.
    kubelet --bootstrap-kubeconfig=/etc/kubernetes/bootstrap-kubelet.conf --kubeconfig=/etc/kubernetes/kubelet.conf \
      --config=/var/lib/kubelet/config.yaml --cgroup-driver=cgroupfs --cgroup-root="/keyway-kubeadm/$name" \
      --eviction-hard='memory.available<1Mi' --image-gc-high-threshold=100 \
      --fail-swap-on=false $KUBELET_KUBEADM_ARGS &>>/var/lib/kubelet.log &
    echo $! >/run/kubelet.pid
    wait $! || sleep 1
  done
  wait
}
export -f machine

on() {
  nsenter --target="${pids[$1]}" --mount --uts --net --ipc env KUBECONFIG=/etc/kubernetes/admin.conf "${@:2}"
}

# One image with all programs has all the names that kubeadm asks for.
kubernetes_image() {
  local root=$WORK/image/root names
  mkdir -p "$root"/{lib64,usr/local/bin}
  cp "$PROGRAMS"/kube-{apiserver,controller-manager,scheduler} "$root/usr/local/bin"
  cp /lib64/ld-linux-x86-64.so.2 /lib/x86_64-linux-gnu/lib{c.so.6,resolv.so.2,pthread.so.0} "$root/lib64"
  echo 'int pause(void); int main(void) { return pause(); }' | gcc -static -x c - -o "$root/pause"
  if [ -n "$ADOPTION" ]; then
    cp "$ADOPTION/etcd/etcd" "$root/usr/local/bin"
    names=$IMAGES
  else
    names=$(grep -v /etcd: <<<"$IMAGES")
  fi
  tar --create --directory="$root" --file="$WORK/image/layer.tar" .
  names=$(sed 's/.*/"&"/' <<<"$names" | paste --serial --delimiters=,)
  cat >"$WORK/image/config.json" <<END
{"architecture": "amd64", "os": "linux", "config": {"Env": ["PATH=/usr/local/bin"], "Entrypoint": ["/pause"]},
 "rootfs": {"type": "layers", "diff_ids": ["sha256:$(sha256sum <"$WORK/image/layer.tar" | cut --delimiter=' ' --fields=1)"]}}
END
  echo "[{\"Config\": \"config.json\", \"Layers\": [\"layer.tar\"], \"RepoTags\": [$names]}]" >"$WORK/image/manifest.json"
  tar --create --directory="$WORK/image" --file="$WORK/kubernetes.tar" manifest.json config.json layer.tar
}

export PATH=$PROGRAMS:$PATH
sed "s/^kind: ClusterConfiguration/&\nkubernetesVersion: $(kubeadm version --output=short)\ncontrolPlaneEndpoint: cp1:6443/" \
  "$(dirname "$0")/../../packaging/kubernetes/kubeadm.yaml" >"$WORK/kubeadm.yaml"
ADOPTION=${KEYWAY_ADOPTION_PROGRAMS-}
if [ -n "$ADOPTION" ]; then sed --in-place '/^etcd:/,$d' "$WORK/kubeadm.yaml"; fi
IMAGES=$(kubeadm config images list --config "$WORK/kubeadm.yaml")
PAUSE=$(grep /pause: <<<"$IMAGES")
export PAUSE
kubernetes_image

ip link add name nodes type bridge
ip link set nodes up
declare -A pids
for i in 1 2 3; do
  unshare --mount --uts --net --ipc bash -euc 'machine "$@"' - cp$i 10.0.0.$i &
  pids[cp$i]=$!
  until [ "$(readlink /proc/$!/ns/net)" != "$(readlink /proc/$$/ns/net)" ]; do sleep 0.1; done
  ip link add name cp$i type veth peer name eth0 netns $!
  ip link set cp$i master nodes up
  until on cp$i ctr version &>/dev/null; do sleep 0.2; done
  on cp$i ctr --namespace k8s.io images import - <"$WORK/kubernetes.tar"
  if [ -n "$ADOPTION" ]; then continue; fi
  on cp$i ctr --namespace k8s.io images import - <"$IMAGE"
  on cp$i ctr --namespace k8s.io images tag docker.io/library/keyway:latest "$(grep /etcd: <<<"$IMAGES")"
done

# The kubelet tells the API server of a pod that it has started itself up to a minute later.
wait_for_etcd() {
  on cp1 kubectl --namespace kube-system wait "pod/etcd-$1" --for=create --timeout=120s
  on cp1 kubectl --namespace kube-system wait "pod/etcd-$1" --for=condition=Ready --timeout=120s
}

init_flags=(--skip-phases=addon)
if [ -n "${KEYWAY_STATIC_POD-}" ]; then
  on cp1 mkdir -p /etc/kubernetes/manifests
  sed '/--/s/=control-plane/=cp1/' "$(dirname "$0")/../../packaging/kubernetes/etcd.yaml" |
    on cp1 tee /etc/kubernetes/manifests/etcd.yaml >/dev/null
  init_flags=(--skip-phases=addon,etcd --ignore-preflight-errors=FileAvailable--etc-kubernetes-manifests-etcd.yaml)
fi
on cp1 kubeadm init --config /dev/stdin "${init_flags[@]}" --upload-certs <"$WORK/kubeadm.yaml" | tee "$WORK/init.log"
wait_for_etcd cp1
join=$(grep --after-context=2 'kubeadm join' "$WORK/init.log" | head --lines=3 | tr --delete '\\\n')
for node in cp2 cp3; do
  on $node $join
  wait_for_etcd $node
done

on cp1 kubectl create configmap kept
if [ -n "$ADOPTION" ]; then
  . "$(dirname "$0")/kubeadm_adoption.sh"
  exit
fi

on cp1 ctr --namespace k8s.io tasks kill --signal SIGKILL \
  "$(on cp1 ctr --namespace k8s.io containers list --quiet 'labels."io.kubernetes.container.name"==etcd')"
on cp1 kubectl --namespace kube-system wait pod/etcd-cp1 --for='jsonpath={.status.containerStatuses[0].restartCount}=1' --timeout=120s
wait_for_etcd cp1
on cp1 kubectl get configmap kept
on cp1 kubectl get pods --all-namespaces

# An upgrade replaces the pod by one with the image and the data directory of the ConfigMap.
old_image=$(grep /etcd: <<<"$IMAGES")
on cp1 ctr --namespace k8s.io images tag "$old_image" "${old_image%:*}:1.0.0"
on cp1 kubectl --namespace kube-system get configmap kubeadm-config --output=yaml | sed 's/imageTag: .*/imageTag: 1.0.0/' |
  on cp1 kubectl replace --filename=-
on cp1 kubeadm upgrade node phase control-plane --certificate-renewal=false
on cp1 grep "image: ${old_image%:*}:1.0.0" /etc/kubernetes/manifests/etcd.yaml
on cp1 grep -e --data-dir=/var/lib/keyway /etc/kubernetes/manifests/etcd.yaml
# The kubelet starts the new pod only after its deletion of the mirror pod has timed out (Kubernetes issue 139502).
# Meanwhile the API server of this node has no store, and its liveness probe can restart it.
on cp1 timeout 180 sh -c 'until kubectl get --raw=/readyz; do sleep 1; done'
on cp1 kubectl get configmap kept

# A reset removes the member and its data. It stops the kubelet with systemctl, and these nodes have no systemd.
on cp3 install /dev/stdin /usr/bin/systemctl <<'END'
#!/bin/sh
if [ "$*" = "stop kubelet" ]; then touch /run/kubelet.stopped && kill -KILL "$(cat /run/kubelet.pid)"; fi
END
on cp3 kubeadm reset --force
diff /dev/null <(on cp3 find /var/lib/keyway -mindepth 1)
members=$(on cp2 kubectl --namespace kube-system exec etcd-cp2 -- etcdctl member list --endpoints=https://127.0.0.1:2379 \
  --cacert=/etc/kubernetes/pki/etcd/ca.crt --cert=/etc/kubernetes/pki/etcd/peer.crt --key=/etc/kubernetes/pki/etcd/peer.key)
diff <(echo cp1 cp2) <(cut --delimiter=, --fields=3 <<<"$members" | sort | xargs)
on cp2 kubectl get configmap kept
