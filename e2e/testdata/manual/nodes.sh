# shellcheck shell=bash
# One gang runs, and a GPU fails.

# The page's /opt/venv is the host's Python environment.
mkdir opt
ln -s /mnt/python opt/venv
mount -t overlay -o "lowerdir=$PWD/opt:/opt" overlay /opt
trap 'umount --lazy /opt' EXIT

operators_cluster 65534

before_list_the_nodes() {
	start_on_first_node film <<-END
		gang "film" {
		  template = "ddim"
		  gpus     = 2
		  params   = { prompt = "a red ball", steps = 200, step_ms = 1000 }
		  checkpoint { every = "2s" }
		}
	END
}

before_check_a_cluster() {
	gangd pause film
}

# The page promises that a drain moves a gang, and counts no retry.
before_maintenance() {
	gangd release film
	await 'State += running' gangd status film
	drained=$(gangd status film | grep -o 'client-[01]' | sed -n 1p)
	NODE_ID=$(nomad node status | awk -v name="$drained" '$0 ~ name { print $1 }')
	export NODE_ID
}

before_gpu_health() {
	await "^0 +client-[^${drained#client-}] .* busy" gangd status -verbose film
	await 'Attempt += 3$' gangd status film
	gangd cancel film
	echo 'xid 48 gpu 3' >>"$(dirname "${cluster_logs:?}")/client-0/faults"
	await 'XID 48' gangd nodes client-0
}

before_quarantine() {
	GPU_UUID=$(gangd nodes client-1 | grep -o 'GPU-[0-9a-f-]*' | sed -n 1p)
	export GPU_UUID
}
