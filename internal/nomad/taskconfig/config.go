package taskconfig

import (
	"fmt"
	"maps"
	"slices"
	"strings"
	"time"

	"github.com/gangd/gangd/internal/gang"
	"github.com/gangd/gangd/internal/timespan"
)

// Values of processes: one rank per GPU, or one per node.
const (
	PerGPU  = "gpu"
	PerNode = "node"
)

// Values of protocol.
const (
	ProtocolGangd = "gangd"
	ProtocolNone  = "none"
)

// Values of run_as.
const (
	// RunAsTenant runs ranks as their tenant's Unix user.
	RunAsTenant = "tenant"
	// RunAsService runs ranks as one unprivileged user for all tenants, which never runs a tenant's code.
	RunAsService = "service"
)

// Values of visible_devices, the format of CUDA_VISIBLE_DEVICES.
const (
	DevicesIndex = "index"
	DevicesUUID  = "uuid"
)

// Values of numa.
const (
	NUMAAuto = "auto"
	NUMAOff  = "off"
)

// Limits of the duration attributes.
const (
	MaxGrace        = 10 * time.Minute
	MinStopTimeout  = 100 * time.Millisecond
	MinReadyTimeout = time.Second
	MaxReadyTimeout = 24 * time.Hour
)

// Config holds the unvalidated attributes of a config block.
type Config struct {
	Command      string            `codec:"command"`
	Args         []string          `codec:"args"`
	Env          map[string]string `codec:"env"`
	Image        string            `codec:"image"`
	Processes    string            `codec:"processes"`
	Protocol     string            `codec:"protocol"`
	KillGrace    string            `codec:"kill_grace"`
	Launcher     []string          `codec:"launcher"`
	ReadyTimeout string            `codec:"ready_timeout"`
	StopTimeout  string            `codec:"stop_timeout"`
	ParkMemory   string            `codec:"park_memory"`

	LoadTogether   string `codec:"load_together"`
	NUMA           string `codec:"numa"`
	PrivateNetwork string `codec:"private_network"`
	VisibleDevices string `codec:"visible_devices"`

	AllowOverrides  []string `codec:"allow_overrides"`
	AllowVolumes    []string `codec:"allow_volumes"`
	OverrideTenants []string `codec:"override_tenants"`
	RunAs           string   `codec:"run_as"`

	CheckpointDir    string `codec:"checkpoint_dir"`
	CheckpointKeep   string `codec:"checkpoint_keep"`
	CheckpointLayout string `codec:"checkpoint_layout"`
	CheckpointMarker string `codec:"checkpoint_marker"`
	CheckpointSettle string `codec:"checkpoint_settle"`
	CheckpointSignal string `codec:"checkpoint_signal"`
	StopSignal       string `codec:"stop_signal"`
}

// Default returns the Config of an empty block.
func Default() Config {
	var c Config
	for _, a := range Attributes {
		if text := c.stringField(a.Name); text != nil {
			*text = a.Default
		}
	}
	return c
}

// stringField returns a pointer to the field of a string attribute, or nil for any other name.
func (c *Config) stringField(name string) *string {
	switch name {
	case "command":
		return &c.Command
	case "image":
		return &c.Image
	case "checkpoint_dir":
		return &c.CheckpointDir
	case "checkpoint_keep":
		return &c.CheckpointKeep
	case "checkpoint_layout":
		return &c.CheckpointLayout
	case "checkpoint_marker":
		return &c.CheckpointMarker
	case "checkpoint_settle":
		return &c.CheckpointSettle
	case "checkpoint_signal":
		return &c.CheckpointSignal
	case "stop_signal":
		return &c.StopSignal
	case "stop_timeout":
		return &c.StopTimeout
	case "private_network":
		return &c.PrivateNetwork
	case LoadTogether:
		return &c.LoadTogether
	case "numa":
		return &c.NUMA
	case ParkMemory:
		return &c.ParkMemory
	case "processes":
		return &c.Processes
	case "protocol":
		return &c.Protocol
	case "kill_grace":
		return &c.KillGrace
	case "ready_timeout":
		return &c.ReadyTimeout
	case "run_as":
		return &c.RunAs
	case "visible_devices":
		return &c.VisibleDevices
	}
	return nil
}

// listField returns a pointer to the field of a list attribute, or nil for any other name.
func (c *Config) listField(name string) *[]string {
	switch name {
	case "args":
		return &c.Args
	case "launcher":
		return &c.Launcher
	case "allow_overrides":
		return &c.AllowOverrides
	case "allow_volumes":
		return &c.AllowVolumes
	case "override_tenants":
		return &c.OverrideTenants
	}
	return nil
}

// Argv returns a rank's command line: the launcher, followed by the command and its arguments.
func (c Config) Argv() []string {
	return slices.Concat(c.Launcher, []string{c.Command}, c.Args)
}

// Settings holds the parsed values of a valid config block.
type Settings struct {
	// KillGrace is the time between SIGTERM and SIGKILL when Nomad stops the task.
	KillGrace time.Duration
	// ReadyTimeout is how long a gang may take until all its members are ready, or 0 if it is not set.
	ReadyTimeout time.Duration
	Overrides    *gang.OverridePolicy
	Checkpoint   Checkpoint
	Image        string
	Launcher     bool
	RunAsTenant  bool
	RunAsService bool
	Isolation    gang.Isolation
	// ParkBytes is the host RAM in which a lane may park models. It is 0 if parking is disabled.
	ParkBytes int64
	// StopTimeout is how long a runner may take to stop a run. It is 0 if the default limits apply.
	StopTimeout    time.Duration
	PrivateNetwork bool
	LoadTogether   bool
}

// ValidationError describes what is wrong with one attribute, and how to fix it.
type ValidationError struct{ Attribute, Problem string }

func (e ValidationError) Error() string { return e.Attribute + ": " + e.Problem }

// Settings validates and parses the block. It returns all validation errors, in the order of Attributes.
func (c Config) Settings() (Settings, []ValidationError) {
	var s Settings
	var errs []ValidationError
	check := func(attribute, problem string) {
		if problem != "" {
			errs = append(errs, ValidationError{attribute, problem})
		}
	}
	s.Overrides = c.overridePolicy(check)
	s.Checkpoint = c.checkpoint(check)
	if c.Command == "" {
		check("command", "is required: set it to the runner's path, or to a program in the node's PATH")
	}
	check("env", envProblem(c.Env))
	s.Image = c.Image
	s.Launcher = len(c.Launcher) > 0
	s.Isolation = c.Isolation()
	check("image", c.imageProblem())
	if c.Image != "" { // if a gang brings its own image, the driver checks this instead, so that the template's other gangs still run
		check("env", ImageEnvProblem(c.Env))
	}
	var problem string
	s.KillGrace, problem = parseDuration(c.KillGrace, 0, MaxGrace)
	check("kill_grace", problem)
	if len(c.Launcher) > 0 && c.Launcher[0] == "" {
		check("launcher", `the first element is empty: set it to the program that starts the command, such as "apptainer"`)
	}
	s.LoadTogether, problem = c.loadTogether()
	check(LoadTogether, problem)
	if c.NUMA != "" {
		check("numa", choiceProblem(c.NUMA, NUMAAuto, NUMAOff))
	}
	s.ParkBytes, problem = c.parkBytes()
	check(ParkMemory, problem)
	if c.PrivateNetwork != "" {
		check("private_network", choiceProblem(c.PrivateNetwork, "true", "false"))
	}
	s.PrivateNetwork = c.PrivateNetwork == "true"
	if s.PrivateNetwork && s.Launcher {
		check("private_network", "cannot be combined with launcher, which may start ranks outside the lane's network: use image")
	} else if s.PrivateNetwork && slices.Contains(c.AllowOverrides, gang.OverridePorts) {
		check("private_network", `makes ports unreachable: remove "ports" from allow_overrides`)
	}
	check("processes", choiceProblem(c.Processes, PerGPU, PerNode))
	check("protocol", choiceProblem(c.Protocol, ProtocolGangd, ProtocolNone))
	if c.ReadyTimeout != "" {
		s.ReadyTimeout, problem = parseDuration(c.ReadyTimeout, MinReadyTimeout, MaxReadyTimeout)
		check("ready_timeout", problem)
	}
	s.RunAsTenant = c.RunAs == RunAsTenant
	s.RunAsService = c.RunAs == RunAsService
	if c.RunAs != "" && !s.RunAsTenant && !s.RunAsService {
		check("run_as", fmt.Sprintf("%q must be %q or %q; for a fixed account, set the task's user", c.RunAs, RunAsTenant, RunAsService))
	}
	if s.RunAsService && len(c.AllowOverrides) > 0 {
		check("run_as", fmt.Sprintf("%q excludes allow_overrides, because all tenants share that user: use %q", RunAsService, RunAsTenant))
	}
	if c.StopTimeout != "" && c.Protocol == ProtocolNone {
		check("stop_timeout", `requires protocol = "gangd": use kill_grace`)
	} else if c.StopTimeout != "" {
		s.StopTimeout, problem = parseDuration(c.StopTimeout, MinStopTimeout, MaxGrace)
		check("stop_timeout", problem)
	}
	if c.VisibleDevices != "" {
		check("visible_devices", choiceProblem(c.VisibleDevices, DevicesIndex, DevicesUUID))
	}
	return s, errs
}

func envProblem(env map[string]string) string {
	for _, name := range slices.Sorted(maps.Keys(env)) {
		if name == "" || strings.ContainsAny(name, "=\x00") || strings.Contains(env[name], "\x00") {
			return fmt.Sprintf("%q is not a valid environment variable", name)
		}
	}
	return ""
}

func choiceProblem(value, a, b string) string {
	if value == a || value == b {
		return ""
	}
	return fmt.Sprintf("%q is neither %q nor %q", value, a, b)
}

func parseDuration(text string, minimum, maximum time.Duration) (time.Duration, string) {
	d, err := timespan.Parse(text)
	switch {
	case err != nil:
		return 0, fmt.Sprintf(`%q is not a duration such as "5s"`, text)
	case d < minimum || d > maximum:
		return 0, fmt.Sprintf("%q is not between %v and %v", text, minimum, maximum)
	}
	return d, ""
}
