# shellcheck shell=bash
# One node of the bed, with the number $1: containerd, the kubelet and kube-proxy.
: "${programs?}" # The script bed sets it.
address=192.0.2.1$1 zones=(- a b c)

# The kubelet and containerd use fixed paths, whatever their settings say.
mount_own_folders() {
	mkdir lib log
	mount -t tmpfs tmpfs /run
	mount --bind lib /var/lib
	mount --bind log /var/log
}

# New mounts show the node's own cgroup as the root. With the old ones, the kubelet would manage the whole machine.
mount_own_cgroups() {
	local hierarchies target options
	hierarchies=$(findmnt -rno TARGET,FS-OPTIONS -t cgroup)
	umount --recursive --lazy /sys
	mount -t sysfs sysfs /sys
	mount -t tmpfs tmpfs /sys/fs/cgroup
	while read -r target options; do
		mkdir -p "$target"
		mount -t cgroup -o "$options" cgroup "$target"
	done <<<"$hierarchies"
}

# The kubelet writes these settings of the whole machine unless they have its values. So it gets files that do.
protect_kernel_settings() {
	local name value
	while read -r name value; do
		echo "$value" >"${name//\//.}"
		[ ! -e "/proc/sys/$name" ] || mount --bind "${name//\//.}" "/proc/sys/$name"
	done <<-END
		vm/overcommit_memory 1
		vm/panic_on_oom 0
		kernel/panic 10
		kernel/panic_on_oops 1
		kernel/keys/root_maxkeys 1000000
		kernel/keys/root_maxbytes 25000000
	END
}

start_containerd() {
	mkdir cni
	cat >cni/pods.conflist <<-END
		{"cniVersion": "1.0.0", "name": "pods", "plugins": [
		  {"type": "bridge", "isDefaultGateway": true, "hairpinMode": true, "ipam": {"type": "host-local", "subnet": "10.244.$1.0/24"}}]}
	END
	# Without restrict_oom_score_adj, a pod starts only if this shell has CAP_SYS_RESOURCE.
	cat >containerd.toml <<-END
		version = 2
		disabled_plugins = ["io.containerd.internal.v1.opt"]
		[plugins."io.containerd.grpc.v1.cri"]
		sandbox_image = "pause:bed"
		restrict_oom_score_adj = true
		disable_apparmor = true
		cni = {bin_dir = "$programs/debian/usr/lib/cni", conf_dir = "$PWD/cni"}
	END
	daemon containerd --config containerd.toml
	await ctr -n k8s.io images import ../pause.tar
}

start_kubelet() {
	# The thresholds keep a full disk from costing images, which no registry can give back.
	cat >kubelet.yaml <<-END
		apiVersion: kubelet.config.k8s.io/v1beta1
		kind: KubeletConfiguration
		authentication: {anonymous: {enabled: true}, webhook: {enabled: false}}
		authorization: {mode: AlwaysAllow}
		clusterDNS: [192.0.2.1]
		clusterDomain: cluster.local
		resolvConf: ""
		volumePluginDir: $PWD/plugins
		cgroupDriver: cgroupfs
		failCgroupV1: false
		failSwapOn: false
		enforceNodeAllocatable: []
		oomScoreAdj: 0
		evictionHard: {memory.available: 0%}
		imageGCLowThresholdPercent: 99
		imageGCHighThresholdPercent: 100
	END
	daemon kubelet --config kubelet.yaml --kubeconfig "$KUBECONFIG" --node-ip "$address" --node-labels "topology.kubernetes.io/zone=${zones[$1]}"
}

cd "$BED/node$1" || exit
HOSTNAME=node$1
hostname "$HOSTNAME"
mount_own_folders
mount_own_cgroups
protect_kernel_settings
mount --make-rshared /
echo 1 >/proc/sys/net/ipv4/ip_forward
# A pod's answer to another pod of the same node must pass the firewall, which restores the Service's address.
echo 1 >/proc/sys/net/bridge/bridge-nf-call-iptables
start_containerd "$1"
start_kubelet "$1"
# The zeros keep kube-proxy from changing the connection tracking of the whole machine.
daemon kube-proxy --kubeconfig "$KUBECONFIG" --proxy-mode nftables --cluster-cidr 10.244.0.0/16 --oom-score-adj 0 \
	--conntrack-max-per-core 0 --conntrack-tcp-timeout-established 0 --conntrack-tcp-timeout-close-wait 0
wait
