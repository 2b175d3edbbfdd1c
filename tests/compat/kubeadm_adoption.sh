# SPDX-License-Identifier: Apache-2.0
# shellcheck shell=bash
# Runs the commands of docs/start/migrate-kubeadm.md that replace etcd's image and return to etcd. kubeadm.sh sources this
# file when its three nodes run etcd. $ADOPTION has the folders keyway and etcd, which the page expects in /opt.

PAGE=$(dirname "$0")/../../docs/start/migrate-kubeadm.md
MANIFEST=/etc/kubernetes/manifests/etcd.yaml
NODES=(cp1 cp2 cp3)

# Prints the page's first code block that contains the text.
read_block() {
  awk -v text="$1" '
    /^ *```/ { if (inside && index(block, text)) { printf "%s", block; found = 1; exit } inside = !inside; block = ""; next }
    { sub(/^ */, ""); block = block $0 "\n" }
    END { if (!found) { print "the page has no block with " text >"/dev/stderr"; exit 1 } }' "$PAGE"
}

# Runs that block on a node: run_block NODE TEXT
run_block() {
  local block
  block=$(read_block "$2") || return
  on "$1" bash -euc "cd /root; ${block/NAME=cp1 ADDRESS=10.0.0.1/NAME=$1 ADDRESS=10.0.0.${1#cp}}"
}

run_block_everywhere() {
  local node
  for node in "${NODES[@]}"; do run_block "$node" "$1"; done
}

# Repeats a command until it succeeds. The time limit of kubeadm.sh ends a wait that hangs.
repeat_until() {
  until "$@" &>/dev/null; do sleep 1; done
}

# Succeeds if the node's member is this program: runs_server NODE keyway|etcd
runs_server() {
  local metrics
  metrics=$(on "$1" curl --silent --fail http://127.0.0.1:2381/metrics) || return
  if [[ $metrics == *$'\n'keyway_* ]]; then [ "$2" = keyway ]; else [ "$2" = etcd ]; fi
}

read_probe_status() {
  on "$1" curl --silent --output /dev/null --write-out '%{http_code}' "http://127.0.0.1:2381/$2"
}

has_stopped() {
  local containers
  containers=$(on "$1" ctr --namespace k8s.io containers list --quiet 'labels."io.kubernetes.container.name"==etcd')
  [ -z "$containers" ] || ! on "$1" ctr --namespace k8s.io tasks list --quiet | grep --fixed-strings "$containers"
}

wait_for_api_servers() {
  local node
  for node in "${NODES[@]}"; do
    repeat_until run_block "$node" /readyz/etcd
    runs_server "$node" "$1"
  done
  repeat_until on cp1 kubectl get configmap kept
}

start_api_servers() {
  echo "The members were ready after $SECONDS s."
  run_block_everywhere 'mv /root/kube-apiserver.yaml'
  wait_for_api_servers "$1"
  echo "The API servers were ready after $SECONDS s."
}

list_objects() {
  on cp1 kubectl get configmaps --output=custom-columns=:metadata.name,:metadata.uid,:metadata.resourceVersion
}

edit_kubeadm_config() {
  on cp1 kubectl --namespace kube-system get configmap kubeadm-config --output=yaml | sed "$1" |
    on cp1 kubectl replace --filename=-
}

for node in "${NODES[@]}"; do
  on "$node" cp --archive "$ADOPTION"/{keyway,etcd} /opt
  on "$node" tee /root/keyway-image.tar <"$IMAGE" >/dev/null
  runs_server "$node" etcd
done
repeat_until on cp1 kubectl get configmap kube-root-ca.crt
objects=$(list_objects)

run_block_everywhere 'images import'
run_block_everywhere --check-adoption
run_block_everywhere startupProbe

# The first node is early. Its member must pass the startup probe while it waits, and must not be ready.
install_keyway='cp /root/etcd-keyway.yaml'
run_block cp1 "$install_keyway"
repeat_until on cp1 sh -c 'grep adoption_waiting /var/log/pods/kube-system_etcd-*/etcd/*.log'
startup_path=$(on cp1 sed --quiet '/startupProbe:/,/path:/s|.*path: /||p' $MANIFEST)
diff <(echo 200 503) <(echo "$(read_probe_status cp1 "$startup_path") $(read_probe_status cp1 readyz)")
SECONDS=0
run_block cp2 "$install_keyway"
run_block cp3 "$install_keyway"
for node in "${NODES[@]}"; do repeat_until run_block "$node" adoption_committed; done
start_api_servers keyway
diff <(echo "$objects") <(list_objects)
on cp1 kubectl create configmap on-keyway
objects=$(list_objects)

# An upgrade writes a manifest without the option, with the image of the ConfigMap.
image_lines=$(read_block imageRepository: | sed 's/^/\\n\\1/' | tr --delete '\n')
edit_kubeadm_config "s|^\( *\)dataDir: /var/lib/etcd$|&$image_lines|"
repeat_until on cp1 kubectl --namespace kube-system wait pod/etcd-cp1 --for=condition=Ready --timeout=5s
on cp1 kubeadm upgrade node phase control-plane --certificate-renewal=false
on cp1 grep 'image: registry.example.com/keyway/etcd:' $MANIFEST
diff /dev/null <(on cp1 grep -e --adopt-etcd-data $MANIFEST)
wait_for_api_servers keyway

edit_kubeadm_config '\|imageRepository: registry.example.com|d; /imageTag:/d'
SECONDS=0
run_block_everywhere "mv $MANIFEST"
for node in "${NODES[@]}"; do
  repeat_until has_stopped "$node"
  on "$node" mount --bind /var/lib/etcd /var/lib/etcd
  run_block "$node" 'etcdutl export' | sed --quiet "s/.*last entry: term \([0-9]*\), index \([0-9]*\).*/\1 \2 $node/p"
done | tee "$WORK/last-entries"
newest=$(sort --key=1,1n --key=2,2n "$WORK/last-entries" | tail --lines=1 | cut --delimiter=' ' --fields=3)
on "$newest" cat /root/return.db >"$WORK/return.db"
for node in "${NODES[@]}"; do on "$node" tee /root/return.db <"$WORK/return.db" >/dev/null; done
run_block_everywhere 'snapshot restore'
run_block_everywhere 'cp /root/etcd-original.yaml'
for node in "${NODES[@]}"; do repeat_until on "$node" curl --fail http://127.0.0.1:2381/readyz; done
start_api_servers etcd
diff <(echo "$objects") <(list_objects)
on cp1 kubectl create configmap on-etcd-again
