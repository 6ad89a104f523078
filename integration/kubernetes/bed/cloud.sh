# shellcheck shell=bash
# What a cloud gives to a cluster: volumes that can grow, addresses for load balancers, and a bucket.

# watch_objects prints a line for each object of a kind, and again after each change.
watch_objects() {
	while :; do kubectl get "$1" --all-namespaces --watch -o "jsonpath=$2{'\n'}" || sleep 1; done
}

# A volume is a file with XFS, so it has a real size. It belongs to the node of its first pod, as a cloud's disk belongs to a zone.
create_volume() {
	local namespace=$1 claim=$2 uid=$3 size=$4 node=$5 path=$BED/volumes/$3
	mkdir -p "$path"
	truncate -s "${size%i}" "$path.xfs"
	mkfs.xfs -q "$path.xfs"
	mount -o loop "$path.xfs" "$path"
	mkdir "$path/lost+found" # The more common ext4 has this folder, and a broker must cope with it.
	# The type is "local", because the kubelet does not apply fsGroup to a hostPath.
	kubectl create -f - <<-END
		apiVersion: v1
		kind: PersistentVolume
		metadata: {name: "$uid"}
		spec:
		  storageClassName: bed
		  accessModes: [ReadWriteOnce]
		  capacity: {storage: $size}
		  claimRef: {namespace: $namespace, name: $claim, uid: "$uid"}
		  local: {path: $path}
		  nodeAffinity: {required: {nodeSelectorTerms: [{matchExpressions: [{key: kubernetes.io/hostname, operator: In, values: [$node]}]}]}}
	END
}

grow_volume() {
	local namespace=$1 claim=$2 uid=$3 size=$4 path=$BED/volumes/$3
	truncate -s ">${size%i}" "$path.xfs"
	losetup --set-capacity "$(findmnt -nfo SOURCE "$path")"
	xfs_growfs "$path"
	kubectl patch pv "$uid" -p "{\"spec\": {\"capacity\": {\"storage\": \"$size\"}}}"
	kubectl patch pvc -n "$namespace" "$claim" --subresource status -p "{\"status\": {\"capacity\": {\"storage\": \"$size\"}}}"
}

provide_volumes() {
	set +e # A claim may be deleted meanwhile.
	kubectl create -f - <<-END
		apiVersion: storage.k8s.io/v1
		kind: StorageClass
		metadata: {name: bed, annotations: {storageclass.kubernetes.io/is-default-class: "true"}}
		provisioner: moldau.test/bed
		volumeBindingMode: WaitForFirstConsumer
		allowVolumeExpansion: true
	END
	local namespace claim uid wanted node present
	watch_objects pvc '{.metadata.namespace} {.metadata.name} {.metadata.uid} {.spec.resources.requests.storage} {.metadata.annotations.volume\.kubernetes\.io/selected-node} {.status.capacity.storage}' |
		while read -r namespace claim uid wanted node present; do
			if [ -n "$node" ] && [ ! -e "$BED/volumes/$uid" ]; then
				create_volume "$namespace" "$claim" "$uid" "$wanted" "$node"
			elif [ -n "$present" ] && [ "$present" != "$wanted" ]; then
				grow_volume "$namespace" "$claim" "$uid" "$wanted"
			fi
		done
}

# It is enough to name an address, because kube-proxy forwards what arrives for it.
provide_load_balancers() {
	set +e
	local namespace name type address count=0
	watch_objects services '{.metadata.namespace} {.metadata.name} {.spec.type} {.status.loadBalancer.ingress[0].ip}' |
		while read -r namespace name type address; do
			[[ $type = LoadBalancer && -z $address ]] || continue
			address=198.51.100.$((count++ % 254 + 1))
			kubectl patch service -n "$namespace" "$name" --subresource status -p "{\"status\": {\"loadBalancer\": {\"ingress\": [{\"ip\": \"$address\"}]}}}"
		done
}

# The bucket is s3://backups?endpoint=http://192.0.2.1:3900&region=garage. The file bucket.env has its keys.
provide_bucket() {
	local id secret
	id=GK$(openssl rand -hex 12) secret=$(openssl rand -hex 32)
	printf 'AWS_ACCESS_KEY_ID=%s\nAWS_SECRET_ACCESS_KEY=%s\n' "$id" "$secret" >bucket.env
	cat >garage.toml <<-END
		metadata_dir = "$BED/garage/metadata"
		data_dir = "$BED/garage/data"
		db_engine = "sqlite"
		replication_factor = 1
		rpc_bind_addr = "127.0.0.1:3901"
		rpc_public_addr = "127.0.0.1:3901"
		rpc_secret = "$(openssl rand -hex 32)"
		s3_api = {s3_region = "garage", api_bind_addr = "192.0.2.1:3900"}
	END
	export GARAGE_CONFIG_FILE=$BED/garage.toml RUST_LOG=warn
	daemon garage server
	await garage status
	garage layout assign --zone a --capacity 10G "$(garage node id --quiet | cut -c-16)"
	garage layout apply --version 1
	garage key import --yes "$id" "$secret"
	garage bucket create backups
	garage bucket allow --read --write backups --key "$id"
}
