package check

// Values of Failure.Test and Finding.Test that the command sets.
const (
	// TestNotRun marks a gang that was refused, canceled or never started. It implies nothing about the node.
	TestNotRun     = "not_run"
	TestBlobStore  = "blob_store"
	TestCheckpoint = "checkpoint"
)

// Further values of Failure.Test and Finding.Test. The remaining keys of remedies are set by the program.
const (
	testGang          = "gang"
	testTemplate      = "template"
	testSkipped       = "skipped"
	testConnect       = "connect"
	testAllReduce     = "all_reduce"
	testSlowGPU       = "slow_gpu"
	testSlowAllReduce = "slow_all_reduce"
	testNetwork       = "network"
	testSlowNetwork   = "slow_network"
)

// Register is the command that registers the template.
const Register = "gangd check -print-template | nomad job run -var python=/path/to/python -"

const (
	remedyGPU = `Run "gangd quarantine -start UUID -reason check". After a reset, end the quarantine and check the node again. ` +
		`If it fails again, run "dcgmi diag -r 3" and have it replaced.`
	remedyStore = `Run "gangd doctor". The node needs the agents' blob store: the same mount, ` +
		`or credentials in the Nomad client's environment.`
)

var remedies = map[string]string{
	"torch": `Install PyTorch ("pip install torch") for that interpreter, or name another one, ` +
		"or an image with -var image=REFERENCE:\n" + Register,
	"cuda": `Run "nvidia-smi" on the node as the template's user. The interpreter needs a CUDA build of PyTorch that supports ` +
		`the driver and the GPU. A build for CUDA 13 needs driver 580 or newer, and no GPU older than Turing: otherwise install ` +
		`one for CUDA 12. With NVSwitch, nvidia-fabricmanager must be running.`,
	"gpu_memory_in_use": `Find the other processes on the GPU with "nvidia-smi", stop them, and check again.`,
	"host_memory":       `Look for the OOM killer in the node's "dmesg". Register the template with a larger -var memory=MIB.`,
	"compute":           remedyGPU,
	"memory":            remedyGPU,
	"resume":            remedyStore,

	TestNotRun:     `Check these nodes again with -node when they are free, or raise -wait. "-tier production" preempts background gangs.`,
	TestBlobStore:  remedyStore,
	TestCheckpoint: remedyStore,

	testGang: `"gangd status ID" and "gangd logs ID" show details. If the interpreter is missing, or the template's user ` +
		"cannot run it, register the template with one that has PyTorch:\n" + Register,
	testTemplate: "The template may be that of another release. Register it again:\n" + Register,
	testSkipped:  `"gangd nodes NAME" and "gangd doctor" say how to return a node or GPU to service.`,
	testConnect: `Allow TCP on all ports between GPU nodes, in both directions. Check the links, the firewall, ` +
		`and the driver plugin's advertise_addr.`,
	testAllReduce: `Check the size of /dev/shm, and that PCIe ACS is off. With NVLink, check "nvidia-smi nvlink -s" and ` +
		`nvidia-fabricmanager. Without it, try NCCL_P2P_DISABLE="1" in the template's env. ` +
		`For NCCL's log in "gangd logs", register the template with -var 'env={NCCL_DEBUG="INFO"}'.`,
	testSlowGPU: `Look for throttling with "nvidia-smi -q -d PERFORMANCE,TEMPERATURE,POWER", and for other processes. ` +
		`Compare cooling, power limit and clocks with the other nodes.`,
	testSlowAllReduce: `Compare "nvidia-smi topo -m" and "nvidia-smi nvlink -s" with another node. Check that PCIe ACS is off.`,
	testNetwork: `Check the RDMA ports with "ibstat", the memlock limit, and that the template's env has your NCCL_SOCKET_IFNAME and ` +
		`NCCL_IB_HCA. For NCCL's log in "gangd logs", add NCCL_DEBUG="INFO" to it.`,
	testSlowNetwork: `Compare the rates in "ibstat" with another node, and check cables and switch ports. ` +
		`GPUDirect RDMA needs nvidia-peermem or DMA-BUF, and PCIe ACS off.`,
}
