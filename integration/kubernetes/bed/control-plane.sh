# shellcheck shell=bash
# The first process of the bed: it builds the network, and starts the control plane, DNS and the nodes.
: "${here?}" "${nodes?}" "${programs?}" "${self?}" # The script bed sets them.
. "$here/cloud.sh"
api=192.0.2.1

# add_host connects a new network namespace to the bridge.
add_host() {
	ip netns add "$1"
	ip link add "$1" master lan up type veth peer name eth0 netns "$1"
	ip -n "$1" address add "$2/24" dev eth0
	ip -n "$1" link set eth0 up
	ip -n "$1" link set lo up
}

build_network() {
	local node other
	ip link set lo up
	ip link add lan up type bridge
	ip address add $api/24 dev lan
	add_host outside 192.0.2.2
	for node in $nodes; do
		add_host "node$node" "192.0.2.1$node"
		# A packet to a Service needs some route before the firewall gives it a pod's address.
		ip -n "node$node" route add default via $api
		ip route add "10.244.$node.0/24" via "192.0.2.1$node"
		for other in ${nodes/$node/}; do ip -n "node$node" route add "10.244.$other.0/24" via "192.0.2.1$other"; done
	done
	ip route add 10.96.0.0/16 via 192.0.2.11
	ip -n outside route add 198.51.100.0/24 via 192.0.2.11
	echo "nameserver $api" >resolv.conf
	mount --bind resolv.conf /etc/resolv.conf
}

start_api() {
	local token
	token=$(openssl rand -hex 16)
	echo "$token,admin,admin,system:masters" >tokens.csv
	openssl req -x509 -newkey rsa:2048 -nodes -days 30 -subj /CN=kubernetes -keyout api.key -out api.crt \
		-addext "subjectAltName=IP:$api,IP:10.96.0.1,DNS:kubernetes.default.svc" 2>/dev/null
	kubectl config set-cluster bed --server https://$api:6443 --certificate-authority api.crt --embed-certs
	kubectl config set-credentials admin --token "$token"
	kubectl config set-context bed --cluster bed --user admin
	kubectl config use-context bed
	daemon etcd --data-dir etcd --unsafe-no-fsync
	daemon kube-apiserver --etcd-servers http://127.0.0.1:2379 --advertise-address $api --service-cluster-ip-range 10.96.0.0/16 \
		--tls-cert-file api.crt --tls-private-key-file api.key --token-auth-file tokens.csv --authorization-mode RBAC \
		--service-account-key-file api.crt --service-account-signing-key-file api.key --service-account-issuer https://kubernetes.default.svc \
		--kubelet-preferred-address-types InternalIP
	await kubectl get --raw /readyz
	# On a busy machine, an elected leader would lose its lease and end, and a slow node would lose its pods.
	daemon kube-controller-manager --kubeconfig kubeconfig --leader-elect=false --secure-port 0 --node-monitor-grace-period 5m \
		--service-account-private-key-file api.key --root-ca-file api.crt
	daemon kube-scheduler --kubeconfig kubeconfig --leader-elect=false --secure-port 0
}

# Like most clusters, this one remembers old addresses and missing names for 30 seconds. The tests must meet that.
start_dns() {
	cat >Corefile <<-END
		. {
		  bind $api
		  cache 30
		  kubernetes cluster.local {
		    kubeconfig $KUBECONFIG bed
		    ttl 30
		  }
		}
	END
	daemon coredns -conf Corefile
}

# Each pod needs an image that only waits. This writes one in the format of "docker save".
build_pause_image() {
	mkdir pause
	tar -cf pause/layer.tar -C "$(dirname "$(find "$programs/debian" -type f -path '*/bin/busybox')")" busybox
	printf '{"os": "linux", "architecture": "%s", "rootfs": {"type": "layers", "diff_ids": ["sha256:%s"]},
		"config": {"User": "65535:65535", "Entrypoint": ["/busybox", "sleep", "inf"]}}' \
		"$(dpkg --print-architecture)" "$(sha256sum pause/layer.tar | cut -c-64)" >pause/config.json
	echo '[{"RepoTags": ["pause:bed"], "Config": "config.json", "Layers": ["layer.tar"]}]' >pause/manifest.json
	tar -cf pause.tar -C pause layer.tar config.json manifest.json
}

cd "$BED" || exit
HOSTNAME=control
hostname $HOSTNAME
mount -t tmpfs tmpfs /run
mount --make-rshared / # With the nodes only: unshare has cut the link to this machine's mounts.
build_network
build_pause_image
start_api
start_dns
for node in $nodes; do
	mkdir "node$node"
	"$self" _isolate-node "$node" &
done
daemon provide_volumes
daemon provide_load_balancers
provide_bucket
for node in $nodes; do await kubectl wait --for condition=Ready "node/node$node"; done
await kubectl get serviceaccount default
touch ready
wait
