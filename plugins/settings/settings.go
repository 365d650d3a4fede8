// Package settings declares the config blocks of the driver and device plugins, for Nomad and for the manual.
package settings

import (
	"fmt"
	"slices"

	"github.com/gangd/gangd/internal/node/gpu"
	"github.com/gangd/gangd/internal/node/link"
	"github.com/gangd/gangd/internal/nomad/plugin/schema"
)

// Defaults that the plugins also apply when Nomad sends no block.
const (
	StateDir   = "/run/gangd"
	WeightsDir = "/var/lib/gangd-weights"
	Grouping   = "gpu"

	MaxProcessesPerGPU = 16384

	PartialOutputTimeout = "30m"
)

const stringList = "list(string)"

// Setting is an optional attribute of a plugin's config block.
type Setting struct {
	Name, Type string
	// Default is a string or an integer that Nomad fills in, or nil.
	Default any
	// Implied and Doc are Markdown for docs/reference. Implied describes the behavior if the setting is omitted and
	// has no Default.
	Implied, Doc string
}

// Schema returns the Nomad schema of a block with a plugin's own settings and the common ones.
func Schema(own []Setting) *schema.Spec {
	fields := make(schema.Fields)
	for _, s := range slices.Concat(common, own) {
		fields[s.Name] = schema.Attr(s.Name, s.Type, false)
		if s.Default != nil {
			fields[s.Name] = schema.Default(fields[s.Name], schema.Literal(s.literal()))
		}
	}
	return schema.Object(fields)
}

func (s Setting) literal() string { return fmt.Sprintf("%#v", s.Default) }

var common = []Setting{
	{Name: "gangd_addrs", Type: stringList, Implied: "discovery through Consul",
		Doc: "The `HOST:PORT` addresses of the agents' link listeners."},
	{Name: "consul_addr", Type: schema.String, Implied: "`127.0.0.1:8500`, unless `gangd_addrs` is set",
		Doc: "The Consul agent through which the plugin discovers gangd. It inherits Consul's TLS variables from the Nomad client's " +
			"environment."},
	{Name: "consul_token", Type: schema.String, Implied: "`CONSUL_HTTP_TOKEN`",
		Doc: "The Consul ACL token for discovery."},
	{Name: "gangd_token_file", Type: schema.String,
		Doc: "A file that holds the [node's token](../operate/install.md#connect-the-gpu-nodes). It must belong to root, and have " +
			"mode 0600."},
	{Name: "gangd_ca_file", Type: schema.String,
		Doc: "The CA that verifies the agents. Without it, neither the link nor transfers of weights between nodes use TLS."},
	{Name: "gangd_server_name", Type: schema.String, Implied: "the host of the agent's address",
		Doc: "The name to expect in the agents' certificates. It needs `gangd_ca_file`."},
	{Name: "gangd_cert_file", Type: schema.String,
		Doc: "A client certificate for mutual TLS, whose common name is the Nomad node's name. It needs `gangd_key_file` and " +
			"`gangd_ca_file`."},
	{Name: "gangd_key_file", Type: schema.String,
		Doc: "The private key of the client certificate."},
	{Name: "nvml", Type: schema.String, Default: gpu.NVMLReal,
		Doc: "`real` uses the NVIDIA driver. `mock:dgxa100`, `mock:dgxh100`, `mock:dgxh200` and `mock:dgxb200` simulate a server, and " +
			"only they take the `mock_` settings and `fault_file`."},
	{Name: "mock_node", Type: schema.String,
		Doc: "A unique name from which the UUIDs of simulated GPUs derive. A simulated server requires it."},
	{Name: "mock_gpus", Type: schema.Number, Implied: "`8`",
		Doc: "The number of simulated GPUs, from 1 to 8."},
	{Name: "fault_file", Type: schema.String,
		Doc: "A file from which simulated GPUs read [faults](../../internal/node/gpu/doc.go)."},
}

// Driver lists the settings that only gangd-driver accepts.
var Driver = []Setting{
	{Name: "state_dir", Type: schema.String, Default: StateDir,
		Doc: "The absolute path of the lanes' directories, which hold sockets and logs. It must be short enough for Unix socket paths."},
	{Name: "advertise_addr", Type: schema.String, Implied: "the source address of the link",
		Doc: "The address at which other nodes reach this node's ranks and weights cache."},
	{Name: "port_range", Type: schema.String, Implied: "ephemeral ports",
		Doc: "The TCP ports that gangd chooses on this node, such as `\"61000-61099\"`: `MASTER_PORT`, the listeners for `mpirun` and " +
			"weights, and the last one for network probes. It does not confine NCCL, gloo or MPI."},
	{Name: "allow_weak_isolation", Type: schema.Bool, Implied: "`false`",
		Doc: "Runs tenants' code even where [an old kernel](../operate/install.md#supported-hosts) cannot isolate it. " +
			"`gangd doctor` then warns of the risk. It has no effect from Linux 5.14 on."},
	{Name: "weights_dir", Type: schema.String, Default: WeightsDir,
		Doc: "The absolute path of the [weights cache](../guides/models.md#weight-distribution), which is created on first use. It " +
			"must be local, support hard links, and serve only one Nomad client."},
	{Name: "weights_max_mib", Type: schema.Number, Implied: "half of the file system",
		Doc: "The size of the cache, in MiB. It also holds at most 256 versions."},
	{Name: "weights_port", Type: schema.Number, Implied: "a free port of `port_range`",
		Doc: "The port on which other nodes read the cache. It must be outside `port_range`."},
	{Name: "disk_min_free_mib", Type: schema.Number, Implied: "a tenth of the file system, at most `2048`",
		Doc: "The free space in Nomad's `alloc_dir` below which the node is under [disk pressure](../operate/nodes.md#disk-pressure), " +
			"in MiB. The weights cache leaves a quarter more than this free. `0` disables both, and the check of inodes."},
	{Name: "tenant_cache_max_mib", Type: schema.Number, Implied: "a fifth of the file system",
		Doc: "The total size of the [tenants' caches](../operate/nodes.md#tenants-caches) in Nomad's `alloc_dir`, in MiB. `0` disables them."},
	{Name: "alloc_dir", Type: schema.String, Implied: "that of the first lane",
		Doc: "The absolute path of Nomad's `alloc_dir`. With it, the driver detects disk pressure even before its first lane."},
	{Name: "partial_output_timeout", Type: schema.String, Default: PartialOutputTimeout,
		Doc: "How long the upload of a gang's [files](../guides/results.md) or log waits for an unavailable blob store before it counts as " +
			"failed. The files stay in Nomad's `alloc_dir`, and the upload is retried every minute. A node runs eight uploads at once."},
	{Name: "video_decoders", Type: schema.Number, Implied: "a quarter of the CPUs, from 2 to 32",
		Doc: "How many finished videos the node [validates](../operate/validation.md) at once, on one core each. With 0 it validates none."},
	{Name: "max_processes_per_gpu", Type: schema.Number, Default: MaxProcessesPerGPU,
		Doc: "How many processes and threads a lane may have for each of its GPUs. With 0 there is no limit."},
	{Name: "rails", Type: stringList, Implied: "derived from sysfs",
		Doc: "The RDMA adapter of each GPU, by index, such as `[\"mlx5_0\", \"mlx5_3\"]`. It sets a lane's `NCCL_IB_HCA`, unless the " +
			"template does."},
	{Name: "devices", Type: stringList,
		Doc: "Further device files that ranks may open, as patterns such as `/dev/dri/*`."},
	{Name: "imex_channels", Type: stringList, Implied: "all lanes share channel 0",
		Doc: "The tenants with an [IMEX channel](isolation.md#multi-node-nvlink) of their own, such as " +
			"`[\"acme=1\", \"zeta=2\"]`. It applies to templates with `run_as = \"tenant\"`, and must be the same on all nodes of an NVLink domain."},
	{Name: "spot", Type: schema.String,
		Doc: "Marks a spot node, which takes only gangs with a `checkpoint` block, and names its [source of termination " +
			"notices](#spot-notices)."},
	{Name: "beat_millis", Type: schema.Number, Default: link.HeartbeatInterval.Milliseconds(),
		Doc: "The interval of the node's heartbeats, from 50 to 500 ms."},
}

// Device lists the settings that only gangd-device accepts.
var Device = []Setting{
	{Name: "grouping", Type: schema.String, Default: Grouping,
		Doc: "How [GPUs are offered to Nomad](../operate/nodes.md#share-nodes). With `gpu`, each is a device group of its own, so an " +
			"ordinary job can request only one. With `shared`, ordinary jobs can request any number from the group " +
			"`nvidia/gpu/MODEL`, and gangs need Nomad 1.6.2 or later. `model` has the same groups, but runs no gangs."},
	{Name: "mock_island_gpus", Type: schema.Number, Implied: "all",
		Doc: "The number of simulated GPUs in each NVLink island."},
}
