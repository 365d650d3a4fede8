package architecture

// layer is a group of packages with the same import rules. The rules apply to
// non-test files. Packages are named by directory, without "internal/".
type layer struct {
	name     string
	packages []string
	// uses lists the layers that it may import, besides itself.
	uses []string
	// isolated forbids its packages to import each other.
	isolated bool
	// pure forbids clocks, I/O, randomness, logging and concurrency.
	pure bool
	// values lists the types, constants and pure functions that a pure layer may use from other
	// packages, by import path. A nil list allows a whole package of messages.
	values map[string][]string
	// libraries lists the third-party packages that it may import. If empty, a
	// pure layer may import none and any other layer may import all.
	libraries []string
}

// apiTypes lets a pure layer fill in the API's types. impureNames keeps it from making requests.
var apiTypes = map[string][]string{module + "gangd/client": nil}

var apiTypesAndSpelling = map[string][]string{module + "gangd/client": nil, module + "internal/spelling": {"Closest"}}

// layers is ordered from the bottom up: a layer uses only those before it.
var layers = []layer{
	// Pure cores.
	{name: "model", pure: true, libraries: []string{"github.com/hashicorp/go-version", "github.com/ryanuber/go-glob"},
		values:   map[string][]string{module + "internal/timespan": {"Parse"}},
		packages: []string{"nomad/feasibility", "gang", "gang/attrs", "gang/gpumodel", "gang/saves", "config/decode", "config/removed", "handle", "auth", "check", "policy", "scheduler/cluster", "fleet/catalog", "fleet/weights"}},
	{name: "queries", pure: true, uses: []string{"model"}, values: apiTypes, packages: []string{"gang/ganginfo"}},
	{name: "scheduler", pure: true, uses: []string{"model", "queries"}, values: apiTypes, packages: []string{
		"scheduler", "scheduler/fairshare", "scheduler/forecast", "scheduler/placement", "scheduler/preemption",
		"scheduler/queue", "scheduler/reservation", "scheduler/warmpool",
		"scheduler/contract", "scheduler/shape", "scheduler/state", "scheduler/entitlement", "scheduler/protect", "scheduler/preload", "scheduler/explain",
		"scheduler/stage/admit", "scheduler/stage/order", "scheduler/stage/place", "scheduler/stage/reserve", "scheduler/stage/resize", "scheduler/stage/preempt",
		"fleet/capacity", "fleet/weights/staging", "fleet/weights/tree",
	}},
	{name: "warm-ups", pure: true, uses: []string{"model", "scheduler"}, values: apiTypes, packages: []string{"coordinator/warmups"}},
	{name: "timings", pure: true, uses: []string{"model"}, packages: []string{"coordinator/timings", "coordinator/writeset"}},
	{name: "history", pure: true, uses: []string{"model", "queries", "scheduler"}, packages: []string{"history"}},
	{name: "coordinator", pure: true, uses: []string{"model", "queries", "scheduler", "warm-ups", "timings", "history"}, values: apiTypesAndSpelling, libraries: []string{"github.com/tidwall/btree", "golang.org/x/time/rate"}, packages: []string{
		"coordinator", "coordinator/failure", "coordinator/goodput", "coordinator/health", "coordinator/ledger", "coordinator/nodes", "coordinator/outcomes", "coordinator/pools",
		"coordinator/rankhealth", "coordinator/telemetry", "coordinator/tokenstore", "coordinator/userids",
		"coordinator/autoscale", "coordinator/blockedjobs", "coordinator/caches", "coordinator/checkpoints", "coordinator/checks", "coordinator/estimates", "coordinator/feed",
		"coordinator/gangs", "coordinator/lanes", "coordinator/liveness", "coordinator/maintenance", "coordinator/msg", "coordinator/nodesets", "coordinator/recovery",
		"coordinator/retention", "coordinator/stats", "coordinator/step", "coordinator/strays", "coordinator/templates", "coordinator/view",
	}},
	{name: "video", pure: true, uses: []string{"model", "queries"}, values: apiTypes, packages: []string{"video", "video/canary"},
		libraries: []string{"github.com/tidwall/btree", "golang.org/x/time/rate"}},

	{name: "durations", packages: []string{"timespan"}},

	{name: "sockets", packages: []string{"socktable"}, libraries: []string{"golang.org/x/sys/unix"}},
	{name: "tunnel", packages: []string{"tunnel"}, libraries: []string{"github.com/libp2p/go-yamux/v5"}},

	// Programs that import the public client must not pull in the server.
	{name: "client", uses: []string{"durations", "tunnel"}, packages: []string{"gangd/client"}, libraries: []string{"github.com/cenkalti/backoff/v5", "github.com/coder/websocket", "github.com/coder/websocket/wsjson"}},

	// Libraries.
	{name: "text", packages: []string{"safetext", "spelling", "textfile"}},
	{name: "base", uses: []string{"durations", "model"}, packages: []string{
		"auth/audit", "auth/connlimit", "auth/tlsconfig", "auth/tokens", "credential",
		"launcher", "mailbox", "retry", "timeline", "node/devfiles", "node/gpu", "node/gpulist", "node/portrange", "node/runner", "nomad/taskconfig", "store/dirtar", "store/logfile",
	}},
	{name: "config", uses: []string{"durations", "text", "model", "scheduler", "video"}, packages: []string{"config"}},
	{name: "jobspec", uses: []string{"text", "model", "base"}, packages: []string{"jobspec"}},
	{name: "doctor", uses: []string{"model", "queries", "client"}, packages: []string{"agent/doctor"}},
	{name: "replay", uses: []string{"model", "client", "scheduler", "base"}, packages: []string{"scheduler/replay"}},

	// Adapters import neither each other nor the coordinator.
	{name: "consul", uses: []string{"model", "base"}, packages: []string{"store/consul"}},
	{name: "nomad", uses: []string{"durations", "model", "base"}, packages: []string{"nomad"}},
	{name: "link", uses: []string{"model", "base"}, packages: []string{"node/link", "node/link/linkpb"}},
	{name: "blob", uses: []string{"model", "queries", "client", "video", "base"}, packages: []string{
		"store/archive", "store/blob", "store/checkpoint", "store/delivery", "store/lifetime", "store/pieces", "store/ranklog", "store/runfiles", "store/upload",
		"fleet/weights/cache", "fleet/weights/transfer",
	}},
	{name: "api", uses: []string{"model", "queries", "history", "video", "client", "base", "config"}, packages: []string{"api", "api/console", "api/download", "api/rest", "api/videoapi", "ui"}},

	// I/O loops. The leader reaches the adapters through its own interfaces.
	{name: "leader", uses: []string{"model", "queries", "client", "scheduler", "timings", "history", "coordinator", "base"}, packages: []string{"coordinator/leader"}},
	{name: "registry", uses: []string{"model", "base", "blob"}, packages: []string{"fleet/image", "fleet/registry"}},
	{name: "handle service", uses: []string{"text", "model", "client", "base"}, packages: []string{"handle/service"}},
	{name: "validation", uses: []string{"model", "base", "blob"}, packages: []string{"video/media", "video/priority", "video/validation"}},
	{name: "video service", uses: []string{"text", "model", "queries", "video", "base", "blob", "validation"}, packages: []string{
		"video/moderation", "video/service", "video/webhook",
	}},

	// Programs.
	{name: "dev cluster", uses: []string{"client", "base"}, packages: []string{"devcluster", "jobspecs", "terraform/dev"}},
	{name: "simulator", uses: []string{"durations", "text", "model", "queries", "client", "scheduler", "warm-ups", "timings", "history", "config"}, packages: []string{
		"sim", "sim/armada", "sim/chart", "sim/cloud", "sim/fleets", "sim/network", "sim/report", "sim/trace", "sim/whatif",
	}},
	{name: "agent", packages: []string{"agent", "agent/handover", "agent/linkadapter"}, uses: []string{
		"model", "queries", "scheduler", "coordinator", "video", "client", "base", "config", "doctor", "replay",
		"consul", "nomad", "link", "blob", "api", "leader", "registry", "handle service", "validation", "video service",
	}},

	// The command line. Package command has a map.
	{name: "CLI basics", isolated: true, packages: []string{
		"command/internal/buildinfo", "command/internal/destination", "command/internal/display", "command/internal/exit", "command/internal/gangrequest",
		"command/internal/slurm",
	}, uses: []string{"text", "model", "client", "config"}},
	{name: "CLI terminal", isolated: true, packages: []string{
		"command/internal/checkpointdir", "command/internal/project", "command/internal/runfile", "command/internal/terminal",
	}, uses: []string{"text", "model", "client", "base", "config", "CLI basics"}},
	{name: "CLI program checks", packages: []string{"command/internal/program"}, uses: []string{"text", "model", "jobspec", "CLI terminal"}},
	{name: "CLI views", isolated: true, packages: []string{
		"command/internal/connect", "command/internal/execsession", "command/internal/imageimport", "command/internal/view",
	}, uses: []string{"text", "model", "queries", "scheduler", "client", "base", "dev cluster", "CLI basics", "CLI terminal"}},
	{name: "CLI framework", isolated: true, packages: []string{
		"command/internal/cmdline", "command/internal/logstream", "command/internal/lookup",
	}, uses: []string{"text", "model", "video", "client", "base", "config", "replay", "api", "simulator", "CLI basics", "CLI terminal", "CLI views"}},
	{name: "CLI operations", isolated: true, packages: []string{
		"command/internal/fetch", "command/internal/follow", "command/internal/gangflags", "command/internal/upload",
	}, uses: []string{"durations", "model", "queries", "client", "base", "config", "CLI basics", "CLI terminal", "CLI views", "CLI framework"}},
	{name: "CLI gang files", isolated: true, packages: []string{
		"command/internal/gangfile",
	}, uses: []string{"model", "client", "config", "jobspec", "CLI basics", "CLI terminal", "CLI program checks", "CLI views", "CLI framework", "CLI operations"}},
	{name: "commands", isolated: true, packages: []string{
		"command/gangs/control", "command/gangs/download", "command/gangs/inspect", "command/gangs/logs", "command/gangs/remote", "command/gangs/run", "command/gangs/submit",
		"command/cluster", "command/clustercheck", "command/models", "command/moderate", "command/server", "command/simulation", "command/tenants", "command/version",
		"command/videos",
	}, uses: []string{
		"durations", "sockets", "tunnel", "text", "model", "queries", "scheduler", "video", "client", "base", "config", "jobspec", "replay", "api", "video service", "simulator", "agent", "dev cluster",
		"CLI basics", "CLI terminal", "CLI program checks", "CLI views", "CLI framework", "CLI operations", "CLI gang files",
	}},
	{name: "command", packages: []string{"command"}, uses: []string{"text", "client", "CLI basics", "CLI terminal", "CLI framework", "commands"}},
	{name: "CLI test fixtures", packages: []string{"command/internal/commandtest"}, uses: []string{"text", "model", "client", "CLI terminal"}},
	{name: "main", uses: []string{"command"}, packages: []string{"gangd"}},
	{name: "plugin protocol", uses: []string{"base"}, packages: []string{
		"nomad/plugin", "nomad/plugin/schema", "nomad/plugin/proto/basepb", "nomad/plugin/proto/devicepb",
		"nomad/plugin/proto/driverpb", "nomad/plugin/proto/hclspecpb", "nomad/plugin/proto/structspb",
	}},
	{name: "keeper machine", pure: true, uses: []string{"model"}, packages: []string{
		"plugins/driver/keeper/machine", "plugins/driver/keeper/machine/contact", "plugins/driver/keeper/machine/modelset", "plugins/driver/keeper/machine/savesignal",
	}, values: map[string][]string{
		"io/fs":                              {"ErrNotExist", "ErrPermission"},
		"syscall":                            {"Signal", "SIGKILL", "SIGTERM"},
		"google.golang.org/protobuf/proto":   {"CloneOf", "Equal"},
		module + "internal/node/link":        {"FenceOf", "Lease", "OwnShardsUntold", "TermOf"},
		module + "internal/node/link/linkpb": nil,
		module + "internal/node/runner": {
			"AllShards", "Attempt", "Checkpoint", "CheckpointOrder", "ClassAmbiguousResume", "ClassBadCheckpoint", "ClassBadModel", "ClassCancelled", "ClassPeerLost", "ErrProtocol", "Error",
			"ExitNotExecutable", "ExitNotFound", "Failure", "Message", "Ready", "Result", "ShardSelection", "Stage", "Step", "Warning",
			"ClassLoad", "ClassTooLarge", "ClassUnsupported", "EnvParking", "Evict", "Evicted", "Hello", "Load", "Loaded", "Model", "ModelError", "Wake",
		},
		module + "internal/nomad/taskconfig": {"Checkpoint", "DefaultCheckpoint", "ProtocolNone"},
		module + "internal/store/blob":       {"ErrDamaged", "ErrNotFound"},
		module + "internal/store/checkpoint": {"Decode", "ErrUnusable", "Manifest", "Point", "Shard"},
		module + "internal/store/dirtar":     {"ErrInvalid"},
		module + "plugins/driver/lane":       {"Config", "Exit", "Mount"},
		module + "plugins/driver/process":    {"ErrFileSystemHung", "Exit"},
		module + "plugins/driver/savedir":    {"Status"},
	}},
	{name: "plugins", uses: []string{"durations", "sockets", "tunnel", "model", "base", "link", "blob", "validation", "plugin protocol", "keeper machine"}, packages: []string{
		"plugins/device", "plugins/driver", "plugins/driver/allocdir", "plugins/driver/cgroup", "plugins/driver/handle", "plugins/driver/keeper", "plugins/driver/lane",
		"plugins/driver/process", "plugins/driver/rsh", "plugins/driver/savedir", "plugins/driver/spot", "plugins/driver/task", "plugins/driver/topology",
		"plugins/driver/keeper/checkpoints", "plugins/driver/keeper/gpus", "plugins/driver/keeper/hooks", "plugins/driver/keeper/launch", "plugins/driver/keeper/mask",
		"plugins/driver/keeper/models", "plugins/driver/keeper/taskdir", "plugins/driver/spool", "plugins/driver/diskpressure", "plugins/driver/mountwatch", "plugins/driver/container",
		"plugins/driver/keeper/independence", "plugins/driver/keeper/launchers",
		"plugins/driver/laneport", "plugins/driver/localsave", "plugins/driver/tenantcache", "plugins/settings",
	}},
	{name: "autoscaler plugins", uses: []string{"durations", "text", "client", "base"}, packages: []string{"plugins/autoscaler", "plugins/autoscaler/devtarget", "plugins/autoscaler/guard"}},
	{name: "runners", uses: []string{"base"}, packages: []string{
		"jobspecs/ddim", "jobspecs/ddim/allreduce", "jobspecs/ddim/bank", "jobspecs/ddim/sampler", "jobspecs/ddim/video",
	}},

	// Test suites and their helpers, which only tests may import.
	{name: "tests", uses: []string{"model", "queries", "scheduler", "base", "config", "blob", "simulator", "plugin protocol", "validation", "video service"}, packages: []string{
		"architecture",
		"auth/tlsconfig/tlstest",
		"config/configtest",
		"coordinator/simtest",
		"docs",
		"e2e",
		"e2e/compat",
		"e2e/transfer",
		"e2e/vm",
		"jobspecs/check",
		"jobspecs/diffusers",
		"jobspecs/finetune",
		"gangd/python", "jobspecs/gangrun",
		"jobspecs/moderation",
		"jobspecs/pythontest",
		"node/gpu/nvmltest",
		"nomad/plugin/plugintest",
		"plugins/driver/process/oldkernel",
		"plugins/driver/topology/topologytest",
		"scheduler/cluster/clustertest",
		"sim/longrun",
		"sim/scenariotest",
		"sim/soak",
		"sim/targets",
		"store/blob/blobtest",
		"store/consul/consultest",
		"store/delivery/deliverytest",
		"ui/uitest",
		"video/media/mediatest",
	}},
}

// pureStandard lists the standard packages that a pure layer may import.
var pureStandard = []string{
	"bytes", "cmp", "container/heap", "container/list", "crypto/hmac", "crypto/sha256", "crypto/subtle",
	"encoding/base32", "encoding/base64", "encoding/binary", "encoding/hex", "encoding/json", "errors", "fmt",
	"hash", "hash/fnv", "iter", "maps", "math", "math/big", "math/bits", "path", "reflect", "regexp", "regexp/syntax", "slices", "sort", "strconv",
	"strings", "time", "unicode", "unicode/utf8",
}

// impureNames lists what a pure layer may not use from those packages.
var impureNames = map[string][]string{
	module + "gangd/client": {"Client", "New", "Tunnel"},

	"fmt":  {"Print", "Printf", "Println", "Scan", "Scanf", "Scanln"},
	"time": {"After", "AfterFunc", "LoadLocation", "NewTicker", "NewTimer", "Now", "Since", "Sleep", "Tick", "Until"},
}
