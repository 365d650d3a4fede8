# shellcheck shell=bash
# A gang loses its node, the blob store is lost, and Consul is restored.
operators_cluster 65534

# node_processes NAME lists a simulated node's Nomad client, plugins, keepers and ranks.
node_processes() {
	local client
	client=$(pgrep -f "nomad agent .*/$1")
	echo "$client"
	descendants "$client"
}

descendants() {
	local child
	for child in $(pgrep -P "$1"); do
		echo "$child"
		descendants "$child"
	done
}

# Stopped processes are as silent as a host without power, and gangd dev would notice dead ones.
before_a_node_dies() {
	start_on_first_node train <<-END
		gang "train" {
		  template = "ddim"
		  gpus     = 8
		  params   = { prompt = "a red ball", steps = 200, step_ms = 500 }
		  checkpoint { every = "2s" }
		}
	END
	await 'step [0-9]+ of 200' gangd status train
	mapfile -t dead < <(node_processes client-0)
	kill -STOP "${dead[@]}"
	await 'client-0 .* down' gangd nodes
	await 'Attempt += 2' gangd status train
	await 'State += running' gangd status train
}

before_late_writes() {
	kill -CONT "${dead[@]}"
	gangd cancel train
	await 'client-0 .* ready' gangd nodes
}

before_replace_the_store() {
	echo 'blob { url = "file:///mnt/shared/gangd" }' >blob.hcl
	gangd validate blob.hcl wait.hcl
	store=$(dirname "$(find "$(dirname "${cluster_logs:?}")" -name store-id)")
	mkdir -p /mnt/shared
	ln -s "$store" /mnt/shared/gangd
	trap 'rm /mnt/shared/gangd' EXIT
	find "$store" -mindepth 1 -delete
	await 'store-id' gangd doctor
}

before_backup_and_restore() {
	await 'No problems found' gangd doctor
}
