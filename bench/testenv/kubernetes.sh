#!/bin/bash
# Process 1 of the namespaces of StartKubernetes, in the folder of the cluster. Its end kills all servers and pods, and removes
# their mounts. The environment has ADDRESS, the address of the machine. The folder has cert.pem, key.pem, tokens.csv and kubeconfig.
set -euo pipefail
[ $$ = 1 ] || { echo "this script changes mounts and the network, so it needs its own namespaces" >&2; exit 1; }
services=10.96.0.0/24 pods=10.244.0.0/24 oom=$(</proc/self/oom_score_adj)

# The kubelet would change settings of the kernel and cgroups, which belong to the host. So no limit of a pod is enforced.
mount --make-rprivate /
mount -t proc proc /proc
for path in /proc/sys/{fs,kernel,vm}; do mount --bind -o ro "$path" "$path"; done
findmnt --raw --noheadings --submounts --output TARGET /sys | xargs -n1 mount -o remount,bind,ro
mount --bind /dev/null /dev/kmsg
mkdir -p var/lib var/log cni
mount --bind var/lib /var/lib
mount --bind var/log /var/log
mount -t tmpfs tmpfs /run
mount --make-rshared /

# No interface leads out of the namespace, and there is no default route.
hostname machine
ip link set lo up
ip link add machine up type bridge
ip address add "$ADDRESS/32" dev machine
ip route add $services dev machine
echo 1 >/proc/sys/net/ipv4/ip_forward

cat >cni/pods.conflist <<EOT
{"cniVersion": "1.0.0", "name": "pods", "plugins": [
  {"type": "bridge", "bridge": "pods", "isDefaultGateway": true, "hairpinMode": true, "ipam": {"type": "host-local", "subnet": "$pods"}}]}
EOT
cat >containerd.toml <<EOT
version = 2
imports = []
disabled_plugins = ["io.containerd.internal.v1.opt"] # it would create /opt/containerd
[grpc]
address = "$PWD/containerd.sock"
[plugins."io.containerd.grpc.v1.cri"]
sandbox_image = "docker.io/library/glimpse:pause"
disable_apparmor = true
disable_cgroup = true
restrict_oom_score_adj = true
[plugins."io.containerd.grpc.v1.cri".cni]
bin_dir = "/usr/lib/cni"
conf_dir = "$PWD/cni"
EOT
cat >kubelet.yaml <<EOT
apiVersion: kubelet.config.k8s.io/v1beta1
kind: KubeletConfiguration
containerRuntimeEndpoint: unix://$PWD/containerd.sock
authentication: {anonymous: {enabled: true}, webhook: {enabled: false}}
authorization: {mode: AlwaysAllow}
featureGates: {KubeletInUserNamespace: true}
cgroupsPerQOS: false
enforceNodeAllocatable: []
failCgroupV1: false
failSwapOn: false
oomScoreAdj: $oom
resolvConf: ""
volumePluginDir: /var/lib/plugins
# Other tests fill the memory and the disk of the host.
evictionHard: {memory.available: 0%}
imageGCHighThresholdPercent: 100
runtimeRequestTimeout: 10m
EOT

# start runs a server. The servers of Kubernetes give up when another one is slow, and expect a restart.
start() { while true; do "$@" || sleep 1; done >>"$1.log" 2>&1 & }

start containerd --config containerd.toml
start etcd --data-dir etcd --unsafe-no-fsync
start kube-apiserver --etcd-servers http://127.0.0.1:2379 --advertise-address "$ADDRESS" --service-cluster-ip-range $services \
	--tls-cert-file cert.pem --tls-private-key-file key.pem --token-auth-file tokens.csv --authorization-mode RBAC \
	--service-account-issuer "https://$ADDRESS" --service-account-key-file cert.pem --service-account-signing-key-file key.pem \
	--kubelet-preferred-address-types InternalIP --feature-gates SizeBasedListCostEstimate=false # it needs a newer etcd
until kubectl get --raw /readyz >/dev/null 2>&1; do sleep 0.5; done
start kube-controller-manager --kubeconfig kubeconfig --leader-elect=false --secure-port 0 --root-ca-file cert.pem \
	--service-account-private-key-file key.pem --flex-volume-plugin-dir /var/lib/plugins --node-monitor-grace-period 1h
start kube-scheduler --kubeconfig kubeconfig --leader-elect=false --secure-port 0
start kubelet --kubeconfig kubeconfig --config kubelet.yaml --node-ip "$ADDRESS"
start kube-proxy --kubeconfig kubeconfig --cluster-cidr $pods --oom-score-adj "$oom" \
	--conntrack-max-per-core 0 --conntrack-tcp-timeout-established 0 --conntrack-tcp-timeout-close-wait 0
wait
