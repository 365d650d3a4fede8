package launch

import (
	"maps"
	"slices"

	"github.com/hashicorp/go-hclog"

	"github.com/gangd/gangd/internal/fleet/weights/cache"
	"github.com/gangd/gangd/internal/gang"
	"github.com/gangd/gangd/internal/node/link/linkpb"
	"github.com/gangd/gangd/internal/store/dirtar"
	"github.com/gangd/gangd/plugins/driver/container"
	"github.com/gangd/gangd/plugins/driver/keeper/checkpoints"
	"github.com/gangd/gangd/plugins/driver/keeper/machine"
	"github.com/gangd/gangd/plugins/driver/keeper/taskdir"
	"github.com/gangd/gangd/plugins/driver/lane"
	"github.com/gangd/gangd/plugins/driver/process"
)

// LaneDraft is a lane's launch configuration while the hooks prepare it. It holds the settings that outlast a run.
type LaneDraft struct {
	*cleanups
	Log hclog.Logger
	// Lane and LaneDir come from the driver plugin. Hooks must not modify their maps and slices.
	Lane    lane.Config
	LaneDir lane.Dir

	Task      taskdir.Dir
	Program   Program
	Overrides gang.Overrides
	// FilesBaseline records the gang's files and project as they were unpacked. It is nil without overrides.
	FilesBaseline dirtar.Baseline
	// ModelDir is the directory of the pinned model. ParkingDir and VersionsDir are set in a lane that parks models.
	// Each may be empty.
	ModelDir, ParkingDir, VersionsDir string
	ModelEnv                          map[string]string
	// LoadsFor is the run whose members load the model together. It is nil without load_together.
	LoadsFor *linkpb.Run
	// These are nil without an image. Containers is indexed by local rank.
	ImageFiles *cache.Lease
	Image      *Image
	Containers []*container.Container
	// IsolationEnv holds default variables. It is nil until the lane is isolated.
	IsolationEnv map[string]string
	TempDirs     []string          // the host's temporary directories that the lane has private versions of
	HiddenDirs   []string          // the host's directories that the lane must not see
	CacheDir     taskdir.OutputDir // the tenant's cache, to which the output may have links; zero without a cache
	CgroupView   GPUView
	Localities   map[int]Locality // keyed by local rank

	hostInterface string // the interface with the node's advertised address
}

// RunDraft is a run's launch configuration while the hooks prepare it. It adds the run's settings to a copy of the lane's.
type RunDraft struct {
	LaneDraft
	machine.Dispatch

	Restored      checkpoints.Restored
	Pipeline      gang.PipelineRun
	MasterAddress string
	MasterPort    uint32
	// CheckpointDirs is empty for a runner.
	CheckpointDirs []taskdir.OutputDir
	// Output holds the directories in which the run writes, with their state before it starts.
	Output []taskdir.OutputDir
	// Env holds variables for all ranks. They override the program's.
	Env map[string]string
	// PythonPath, if set, becomes the first entry of PYTHONPATH, even if the template, image or gang sets it.
	PythonPath string
	// EnterRank, if set, creates the mounts for the rank that starts next, and returns that rank's own variables.
	EnterRank func(local int) map[string]string
	// BindInLauncher, if set, adds a rank's mounts to the launcher at the start of its command.
	BindInLauncher func(argv []string, local int) []string
	// AllocMounted is true if the allocation directory is at AllocMount.
	AllocMounted bool
	RshTicket    []byte
	// Serve, if set, runs in the background once all ranks have the run.
	Serve func()
}

// Program is what the ranks execute.
type Program struct {
	Argv []string // Argv[0] is an absolute path, except in an image
	Env  map[string]string
	Dir  string
	// InnerEnv holds the gang's NAME=VALUE pairs in an image or behind a launcher.
	InnerEnv []string
	// ContainerDir is the working directory in a container, if that is not Dir.
	ContainerDir string
}

// Locality keeps a rank near its GPUs.
type Locality struct {
	Binding process.Binding
	Env     map[string]string // default variables
}

// TemplateProgram returns the program of a gang without overrides.
func TemplateProgram(c lane.Config) Program {
	return Program{Argv: append([]string{c.Command}, c.Args...), Env: c.Env, Dir: c.TaskDir}
}

// LookupEnv returns the value that the gang, or else the template, gives a variable.
func (p Program) LookupEnv(name string) (value string, set bool) {
	value, set = envMap(p.InnerEnv)[name]
	if !set {
		value, set = p.Env[name]
	}
	return value, set
}

// draft returns a copy of the lane's configuration for hooks to change.
func (c *Config) draft(scope *cleanups) LaneDraft {
	d := c.d.LaneDraft
	d.cleanups = scope
	d.Program.Argv = slices.Clone(d.Program.Argv)
	d.Program.InnerEnv = slices.Clone(d.Program.InnerEnv)
	d.Program.Env = maps.Clone(d.Program.Env)
	d.ModelEnv = maps.Clone(d.ModelEnv)
	d.IsolationEnv = maps.Clone(d.IsolationEnv)
	d.Localities = maps.Clone(d.Localities)
	return d
}
