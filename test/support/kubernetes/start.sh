#!/bin/bash
# Runs Kubernetes with one node: etcd, the control plane, containerd, a kubelet, and dnsmasq in the place of CoreDNS.
# kubernetes.ts starts it as the first process of new network, mount, UTS and PID namespaces, so everything ends with it.
# Usage: start.sh FOLDER CHECKOUT NODE
set -euo pipefail
[ $$ = 1 ] || { echo 'This script changes mounts and the network. Run it in namespaces of its own.' >&2; exit 1; }
folder=$1 checkout=$2 node=$3 address=198.18.0.1
cd "$folder"
mkdir -p logs cni volumes hosts

# The kubelet and containerd write to fixed paths. Private copies keep the machine as it is.
for path in /run /var/lib /var/log; do
  mkdir -p "private$path" && mount --bind "private$path" $path
done
for path in /sys/fs/cgroup $(findmnt -n -l -o TARGET -t cgroup,cgroup2); do mount -o remount,bind,ro "$path"; done
# The kubelet would change these settings for the whole machine unless it reads its own values.
for setting in vm/overcommit_memory=1 vm/panic_on_oom=0 kernel/panic=10 kernel/panic_on_oops=1 \
  kernel/keys/root_maxkeys=1000000 kernel/keys/root_maxbytes=25000000; do
  file=private/${setting//\//-}
  echo "${setting#*=}" > "$file" && mount --bind "$file" "/proc/sys/${setting%=*}"
done
mount --make-rshared /

hostname machine
ip link set lo up
ip link add pods type bridge
ip addr add $address/24 dev pods
ip link set pods up
cat > cni/pods.conflist <<END
{ "cniVersion": "1.0.0", "name": "pods", "plugins": [{ "type": "bridge", "bridge": "pods",
  "ipam": { "type": "host-local", "subnet": "198.18.0.0/24", "gateway": "$address" } }] }
END

start() { "$@" > "logs/$1.log" 2>&1 & }
start dnsmasq --no-daemon --conf-file=/dev/null --no-resolv --no-hosts --local=/#/ --hostsdir="$folder/hosts"
start etcd --data-dir etcd
openssl genrsa -out accounts.key 2048
token=$(openssl rand -hex 16)
echo "$token,admin,admin,system:masters" > tokens.csv
start kube-apiserver --etcd-servers http://127.0.0.1:2379 --cert-dir certificates --advertise-address $address \
  --token-auth-file tokens.csv --authorization-mode RBAC --service-cluster-ip-range 198.18.1.0/24 \
  --service-account-issuer https://machine --service-account-key-file accounts.key \
  --service-account-signing-key-file accounts.key --kubelet-preferred-address-types InternalIP
cat > kubeconfig <<END
{ "apiVersion": "v1", "kind": "Config", "current-context": "test",
  "clusters": [{ "name": "test", "cluster": { "server": "https://$address:6443", "certificate-authority": "certificates/apiserver.crt" } }],
  "users": [{ "name": "admin", "user": { "token": "$token" } }],
  "contexts": [{ "name": "test", "context": { "cluster": "test", "user": "admin" } }] }
END
chmod 600 kubeconfig
export KUBECONFIG=$folder/kubeconfig

# Rootless runc accepts that it cannot create cgroups, so pods have no limits.
printf '#!/bin/sh\nexec runc --rootless=true "$@"\n' > runc
chmod +x runc
# The image has only two scripts. Every container gets the machine's programs and the checkout, read-only.
# They share the compiled sources, which shortens each start.
mkdir -m 777 cache
ctr oci spec | "$node" -e '
  const spec = JSON.parse(fs.readFileSync(0))
  delete spec.process.rlimits
  for (const path of process.argv.slice(1))
    spec.mounts.push({ destination: path, source: path, type: "bind", options: ["rbind", "ro"] })
  spec.mounts.push({ destination: "/cache", source: path.resolve("cache"), type: "bind", options: ["bind"] })
  console.log(JSON.stringify(spec))' /usr "$checkout" "$node" > container.json
cat > containerd.toml <<END
version = 2
root = "$folder/containerd"
disabled_plugins = ["io.containerd.internal.v1.opt"]
[plugins."io.containerd.grpc.v1.cri"]
sandbox_image = "docker.io/library/pause:1"
disable_cgroup = true
disable_apparmor = true
restrict_oom_score_adj = true
cni = { bin_dir = "/usr/lib/cni", conf_dir = "$folder/cni" }
[plugins."io.containerd.grpc.v1.cri".containerd.runtimes.runc]
runtime_type = "io.containerd.runc.v2"
base_runtime_spec = "$folder/container.json"
options = { BinaryName = "$folder/runc" }
END
start containerd --config containerd.toml

# Usage: load NAME FOLDER CONFIG
load() {
  tar c -C "$2" . > layer.tar
  echo "{ \"architecture\": \"$(dpkg --print-architecture)\", \"os\": \"linux\", \"config\": $3,
    \"rootfs\": { \"type\": \"layers\", \"diff_ids\": [\"sha256:$(sha256sum layer.tar | cut -c-64)\"] } }" > config.json
  echo "[{ \"Config\": \"config.json\", \"RepoTags\": [\"$1\"], \"Layers\": [\"layer.tar\"] }]" > manifest.json
  tar c manifest.json config.json layer.tar | ctr --namespace k8s.io images import -
}
mkdir -p pause image/commands
cp /bin/busybox pause/sleep
for link in bin lib lib64; do ln -s usr/$link image/$link; done
ln -s "$node" image/commands/node
printf '#!/bin/sh\nexec node "%s" "$@"\n' "$checkout/packages/cli/bin/cipherlog.js" > image/commands/cipherlog
printf '#!/bin/sh\nexec node "%s" "$@"\n' "$checkout/packages/server/bin/cipherlog-node.js" > image/commands/cipherlog-node
chmod +x image/commands/cipherlog*
load pause:1 pause '{ "Entrypoint": ["/sleep", "1d"] }'
for version in "$(sed -n 's/^appVersion: //p' "$checkout/deploy/helm/cipherlog/Chart.yaml")" 0.9.0; do
  load cipherlog:$version image '{ "Entrypoint": ["cipherlog-node"], "User": "1000", "Env": ["PATH=/commands:/usr/bin", "NODE_COMPILE_CACHE=/cache"] }'
done

until kubectl get --raw /readyz > /dev/null 2>&1; do sleep 0.5; done
start kube-controller-manager --kubeconfig kubeconfig --leader-elect=false --secure-port 0 \
  --pvclaimbinder-sync-period 1s --flex-volume-plugin-dir "$folder/plugins"
start kube-scheduler --kubeconfig kubeconfig --leader-elect=false --secure-port 0
cat > kubelet.yaml <<END
apiVersion: kubelet.config.k8s.io/v1beta1
kind: KubeletConfiguration
authentication: { anonymous: { enabled: true }, webhook: { enabled: false } }
authorization: { mode: AlwaysAllow }
clusterDNS: [$address]
clusterDomain: cluster.local
resolvConf: ''
cgroupsPerQOS: false
enforceNodeAllocatable: []
protectKernelDefaults: true
featureGates: { KubeletInUserNamespace: true }
failSwapOn: false
failCgroupV1: false
oomScoreAdj: 0
makeIPTablesUtilChains: false
volumePluginDir: $folder/plugins
evictionHard: { memory.available: 1Mi }
imageGCHighThresholdPercent: 100
END
start kubelet --config kubelet.yaml --kubeconfig kubeconfig --node-ip $address

# Volumes, in the place of a provisioner. None is used twice.
for i in $(seq 20); do
  mkdir "volumes/$i"
  cat <<END
---
apiVersion: v1
kind: PersistentVolume
metadata: { name: volume-$i }
spec:
  capacity: { storage: 1Ti }
  accessModes: [ReadWriteOnce]
  local: { path: $folder/volumes/$i }
  nodeAffinity: { required: { nodeSelectorTerms: [{ matchExpressions: [{ key: kubernetes.io/os, operator: Exists }] }] } }
END
done | kubectl create --filename -
kubectl wait --for create serviceaccount/default node/machine --timeout 2m
kubectl wait --for condition=Ready node/machine --timeout 2m
echo ready

# The names that CoreDNS gives to the endpoints of headless services.
names='{{range .endpoints}}{{if and .hostname .conditions.ready}}{{index .addresses 0}} {{.hostname}}.{{index $.metadata.labels "kubernetes.io/service-name"}}.{{$.metadata.namespace}}.svc.cluster.local;{{end}}{{end}}{{"\n"}}'
kubectl get endpointslices --watch --selector service.kubernetes.io/headless --output go-template="$names" |
  while read -r line; do echo "${line//;/$'\n'}" > hosts/.new && mv hosts/.new hosts/pods; done
