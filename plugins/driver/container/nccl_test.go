package container

import "testing"

// ncclSettings imitates NCCL's setEnvFile, in which the first line of a variable wins.
const ncclSettings = `while IFS== read -r name value || [ -n "$name" ]; do
	case $name in NCCL_*) eval ": \${$name=\$value}";; esac
done </etc/nccl.conf
`

func TestNCCL_HostsSettingsAndFiles(t *testing.T) {
	l := newLab(t)
	l.installFakeDriver(`mkdir opt; echo topology >opt/topo.xml; echo graph >opt/graph.xml; echo old >opt/nccl.log
		printf '%s\n' '# NCCL_DEBUG=TRACE' NCCL_TOPO_FILE=$PWD/opt/topo.xml NCCL_GRAPH_FILE=$PWD/opt/graph.xml NCCL_DEBUG_FILE=$PWD/opt/nccl.log \
			NCCL_TUNER_CONFIG_FILE=/missing NCCL_IB_PCI_RELAXED_ORDERING=1 NCCL_DEBUG=WARN NCCL_NET=gIB NCCL_NET_PLUGIN=gib >etc/nccl.conf
		mkdir -p own/etc base/var base/run; ln -s /run base/var/run
		printf 'NCCL_TOPO_FILE=/own.xml\nNCCL_DEBUG=INFO' >own/etc/nccl.conf; echo own >own/own.xml`)
	l.runOnHost("mount -t tmpfs tmpfs /var/run; mkdir /var/run/nvidia-topologyd; echo virtual >/var/run/nvidia-topologyd/virtualTopology.xml")
	defer l.runOnHost("umount /var/run")

	const report = ncclSettings + `cat $NCCL_TOPO_FILE $NCCL_GRAPH_FILE /var/run/nvidia-topologyd/virtualTopology.xml
		echo $NCCL_IB_PCI_RELAXED_ORDERING $NCCL_DEBUG`
	l.requireOutput(l.create(l.open(Config{User: "app"})), report, "topology graph virtual 1 WARN")
	l.requireOutput(l.create(l.open(Config{HostUser: true}, "own")), report, "own graph virtual 1 INFO")

	c := l.create(l.open(Config{}))
	// NCCL fails if it cannot load the network that NCCL_NET names, and the host's plugins are not in the image.
	l.requireOutput(c, ncclSettings+`echo ${NCCL_NET-default} ${NCCL_NET_PLUGIN-default}; [ ! -e $NCCL_DEBUG_FILE ]`, "default default")
	l.requireOutput(c, "echo NCCL_ALGO=Ring >>/etc/nccl.conf; "+ncclSettings+"echo $NCCL_ALGO; denied touch $NCCL_TOPO_FILE", "Ring")
}
