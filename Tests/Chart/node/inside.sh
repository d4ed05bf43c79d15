#!/bin/bash
# The part of run.sh inside the sandbox: it starts the node, and exits when the node is ready.
set -euo pipefail
[ $PPID = 1 ] && [ -n "${SANDBOX:-}" ] || { echo "only run.sh starts this script" >&2; exit 2; }
root=$(realpath "$(dirname "$0")/../../..")
address=10.99.0.1 domain=cluster.local pki=/etc/kubernetes/pki
export PATH=$TOOLS/node/bin:$TOOLS/runtime/usr/bin:/usr/sbin:/usr/bin KUBECONFIG=/etc/kubernetes/super-admin.conf
printf '%s\n' "PATH=$TOOLS/helm-4/bin:$PATH" "KUBECONFIG=$KUBECONFIG" >> environment

start() { "$@" > "logs/$1.log" 2>&1 & }
await() {
    for _ in $(seq 180); do "$@" > /dev/null 2>&1 && return; sleep 1; done
    echo "still failing: $*. See $SANDBOX/logs" >&2
    return 1
}

mkdir logs sysctl volumes
# The kubelet insists on writing these, so files stand in.
for setting in vm/overcommit_memory vm/panic_on_oom kernel/panic kernel/panic_on_oops kernel/keys/root_max{keys,bytes}; do
    cat "/proc/sys/$setting" > "sysctl/${setting##*/}"
    mount --bind "sysctl/${setting##*/}" "/proc/sys/$setting"
done

# A network without a way out. Services need a default route, and a bridge without a fixed address would change it with its ports.
hostname node
ip link add pods address 02:00:00:00:00:01 type bridge
ip address add $address/16 dev pods
ip link set pods up
ip route add default dev pods
rm -f /etc/resolv.conf
echo "nameserver $address" > /etc/resolv.conf
mkdir -p /etc/cni/net.d
cat > /etc/cni/net.d/pods.conflist <<END
{"cniVersion": "1.0.0", "name": "pods", "plugins": [{"type": "bridge", "bridge": "pods", "isDefaultGateway": true, "hairpinMode": true,
  "ipam": {"type": "host-local", "subnet": "10.99.0.0/16"}}]}
END

# Without CAP_SYS_RESOURCE, nobody can lower an OOM score: hence restrict_oom_score_adj, and KubeletInUserNamespace below.
cat > containerd.toml <<END
version = 2
disabled_plugins = ["io.containerd.internal.v1.opt", "io.containerd.snapshotter.v1.aufs"]
[plugins."io.containerd.grpc.v1.cri"]
sandbox_image = "localhost/pause:1"
restrict_oom_score_adj = true
disable_apparmor = true
cni.bin_dir = "$TOOLS/runtime/usr/lib/cni"
END
start containerd --config containerd.toml
await ctr version
ctr --namespace k8s.io images import "$TOOLS/images.tar" > logs/images.log

# kubeadm makes the keys, and the static pod of the control plane's etcd, from the files that the manual names.
mkdir -p /etc/kubernetes
cp -r "$root/container/kubernetes/kubeadm-patches" /etc/kubernetes
sed -e "/^kind: InitConfiguration/a localAPIEndpoint: {advertiseAddress: $address}" \
    -e "/^kind: ClusterConfiguration/a kubernetesVersion: v1.34.0\nnetworking: {serviceSubnet: 10.98.0.0/16}" \
    "$root/container/kubernetes/kubeadm.yaml" > kubeadm.yaml
for phase in "certs all" "kubeconfig all" "etcd local"; do kubeadm init phase $phase --config kubeadm.yaml >> logs/kubeadm.log; done

cat > kubelet.yaml <<END
apiVersion: kubelet.config.k8s.io/v1beta1
kind: KubeletConfiguration
featureGates: {KubeletInUserNamespace: true}
authentication: {x509: {clientCAFile: $pki/ca.crt}}
authorization: {mode: AlwaysAllow}
staticPodPath: /etc/kubernetes/manifests
volumePluginDir: /var/lib/volume-plugins
clusterDNS: [$address]
clusterDomain: $domain
oomScoreAdj: 0
failSwapOn: false
makeIPTablesUtilChains: false
imageGCHighThresholdPercent: 100
evictionHard: {memory.available: 100Mi}
END
start kubelet --config=kubelet.yaml --kubeconfig=/etc/kubernetes/kubelet.conf --node-ip=$address
await curl -sf http://127.0.0.1:2381/health
start kube-apiserver --advertise-address=$address --service-cluster-ip-range=10.98.0.0/16 --authorization-mode=Node,RBAC \
    --etcd-servers=https://127.0.0.1:2379 --etcd-cafile=$pki/etcd/ca.crt \
    --etcd-certfile=$pki/apiserver-etcd-client.crt --etcd-keyfile=$pki/apiserver-etcd-client.key \
    --client-ca-file=$pki/ca.crt --tls-cert-file=$pki/apiserver.crt --tls-private-key-file=$pki/apiserver.key \
    --kubelet-client-certificate=$pki/apiserver-kubelet-client.crt --kubelet-client-key=$pki/apiserver-kubelet-client.key \
    --kubelet-preferred-address-types=InternalIP --service-account-issuer="https://kubernetes.default.svc.$domain" \
    --service-account-key-file=$pki/sa.pub --service-account-signing-key-file=$pki/sa.key
await kubectl get --raw /readyz
start kube-controller-manager --kubeconfig=$KUBECONFIG --leader-elect=false --secure-port=0 --root-ca-file=$pki/ca.crt \
    --flex-volume-plugin-dir=/var/lib/volume-plugins
start kube-scheduler --kubeconfig=$KUBECONFIG --leader-elect=false --secure-port=0
# The size of the connection table is a setting of the machine.
start kube-proxy --kubeconfig=$KUBECONFIG --proxy-mode=nftables --conntrack-max-per-core=0 --oom-score-adj=0

# As kubeadm sets it up. A shorter cache would hide the loss of a quorum in a rolling restart.
cat > Corefile <<END
.:53 {
    bind $address
    kubernetes $domain in-addr.arpa {
        kubeconfig $KUBECONFIG
        ttl 30
    }
    cache 30
}
END
start coredns

# Volumes of the kind "local", because the kubelet applies no fsGroup to a hostPath. Each is used once.
{
    echo '{"apiVersion": "storage.k8s.io/v1", "kind": "StorageClass", "provisioner": "kubernetes.io/no-provisioner",
      "volumeBindingMode": "WaitForFirstConsumer",
      "metadata": {"name": "local", "annotations": {"storageclass.kubernetes.io/is-default-class": "true"}}}'
    for name in v{1..300}; do
        mkdir volumes/$name
        echo '{"apiVersion": "v1", "kind": "PersistentVolume", "metadata": {"name": "'$name'"}, "spec": {"storageClassName": "local",
          "capacity": {"storage": "10Gi"}, "accessModes": ["ReadWriteOnce"], "local": {"path": "'"$SANDBOX/volumes/$name"'"},
          "nodeAffinity": {"required": {"nodeSelectorTerms": [{"matchExpressions": [{"key": "kubernetes.io/os", "operator": "Exists"}]}]}}}}'
    done
} | kubectl create -f - > /dev/null
await kubectl wait --for=condition=Ready node/node --timeout=1s
await kubectl get serviceaccount default
