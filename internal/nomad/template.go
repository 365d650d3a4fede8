package nomad

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"reflect"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/hashicorp/nomad/api"

	"github.com/gangd/gangd/internal/gang"
	"github.com/gangd/gangd/internal/nomad/feasibility"
	"github.com/gangd/gangd/internal/nomad/taskconfig"
	"github.com/gangd/gangd/internal/timespan"
)

const (
	// Driver is the task driver that runs members of gangs.
	Driver = "gang"
	// MetaLane is the dispatch metadata that names a lane to its keeper.
	MetaLane = "gangd_lane"
	// MetaEstimate is the template's own metadata for how long a gang of it
	// usually runs, e.g. "5m".
	MetaEstimate = "gangd_estimate"
	// MetaMaxGPUs is the template's own metadata for the largest gang that its program can run.
	MetaMaxGPUs = "gangd_max_gpus"
	// MetaCPUPerGPU, in MHz, and MetaMemoryPerGPU, in MiB, scale a member's resources with its GPUs.
	MetaCPUPerGPU    = "gangd_cpu_per_gpu"
	MetaMemoryPerGPU = "gangd_memory_per_gpu"
)

// ErrNoTemplate is wrapped where no job that runs has the template's name.
var ErrNoTemplate = errors.New("no such template")

// ErrTemplateVersion is wrapped where a template is there, but not in the
// version that is asked for: the operator changed it since, and Nomad no longer
// keeps what it was.
var ErrTemplateVersion = errors.New("the template has changed")

// Template is what the rest of gangd knows of an operator's job.
type Template struct {
	// Version is Nomad's JobModifyIndex: it changes whenever the operator
	// changes the job.
	Version uint64
	// Estimate is 0 where the template gives none.
	Estimate time.Duration
	// ReadyTimeout is how long its members may take until they are ready; 0
	// where the template does not say.
	ReadyTimeout time.Duration
	// Need is what each member takes of its node beside GPUs.
	Need gang.Need
	// NeedPerGPU raises Need in proportion to a member's GPUs.
	NeedPerGPU gang.Need
	// Requirements restrict its nodes.
	Requirements *feasibility.Requirements
	// RunnerProtocol is true if its ranks speak the runner protocol.
	RunnerProtocol bool
	// Image is the OCI reference of the container that its ranks run in, or empty.
	Image string
	// Launcher is true if a program of the operator's starts its command.
	Launcher bool
	// Overrides is nil if gangs may override nothing.
	Overrides *gang.OverridePolicy
	// StaticPorts is true if it reserves a port number, so that a node can have only one of its lanes.
	StaticPorts bool
	// RunAsTenant is true if its ranks run as their tenant's Unix user.
	RunAsTenant bool
	// RunAsService is true if they run as gangd's service user.
	RunAsService bool
	// Isolation is what it needs of its nodes' kernels.
	Isolation gang.Isolation
	// User is the task's, or empty.
	User string
	// ParkBytes is its park_memory, or 0.
	ParkBytes int64
	// PrivateNetwork is true if its members cannot reach each other.
	PrivateNetwork bool
	// LoadTogether is its load_together.
	LoadTogether bool
	// MaxGPUs is its gangd_max_gpus, or 0.
	MaxGPUs int
}

// Fault is one thing that keeps a job from being a template.
type Fault struct {
	// Where is the path of blocks, e.g. `group "member" > restart`.
	Where string
	// Problem says what is wrong and what to write instead.
	Problem string
}

func (f Fault) Error() string { return f.Where + ": " + f.Problem }

// TemplateError lists all faults of a template.
type TemplateError struct {
	Template string
	Faults   []Fault
}

func (e *TemplateError) Error() string {
	lines := make([]string, len(e.Faults))
	for i, fault := range e.Faults {
		lines[i] = fault.Error()
	}
	if len(lines) == 1 {
		return fmt.Sprintf("job %q is not a valid template: %s", e.Template, lines[0])
	}
	return fmt.Sprintf("job %q is not a valid template:\n  %s", e.Template, strings.Join(lines, "\n  "))
}

// Template reads a template as it is now and checks it. The error wraps
// ErrNoTemplate, or is a *TemplateError.
func (c *Client) Template(ctx context.Context, name string) (Template, error) {
	job, err := c.template(ctx, name, 0)
	if err != nil {
		return Template{}, err
	}
	// What follows was checked.
	t := Template{Version: value(job.JobModifyIndex), NeedPerGPU: new(reviewer).needPerGPU(job)}
	t.Requirements = new(requirements(job, job.TaskGroups[0]))
	t.Estimate, _ = timespan.Parse(job.Meta[MetaEstimate])
	t.MaxGPUs, _ = strconv.Atoi(job.Meta[MetaMaxGPUs])
	settings, _ := taskconfig.Review(job.TaskGroups[0].Tasks[0].Config)
	t.ReadyTimeout = settings.ReadyTimeout
	t.Overrides = settings.Overrides
	t.Image = settings.Image
	t.Launcher = settings.Launcher
	task := job.TaskGroups[0].Tasks[0]
	networks := slices.Concat(job.TaskGroups[0].Networks, task.Resources.Networks)
	t.StaticPorts = slices.ContainsFunc(networks, func(n *api.NetworkResource) bool { return len(n.ReservedPorts) > 0 })
	t.RunAsTenant = settings.RunAsTenant
	t.User = task.User
	t.ParkBytes = settings.ParkBytes
	t.PrivateNetwork = settings.PrivateNetwork
	t.RunAsService = settings.RunAsService
	t.Isolation = settings.Isolation
	t.LoadTogether = settings.LoadTogether
	t.RunnerProtocol = task.Config["protocol"] != taskconfig.ProtocolNone
	t.Need = need(task.Resources)
	return t, nil
}

// need is what a task has Nomad keep for it. What it may use above its memory,
// its memory_max, Nomad keeps for nobody.
func need(r *api.Resources) gang.Need {
	if r == nil {
		return gang.Need{}
	}
	n := gang.Need{CPUMHz: value(r.CPU), Cores: value(r.Cores), MemoryMiB: value(r.MemoryMB)}
	if n.Cores > 0 {
		n.CPUMHz = 0 // Nomad takes the one or the other
	}
	return n
}

// template reads one version of a template, the newest where it is 0, and
// checks it. A template that was stopped is none, in any version.
func (c *Client) template(ctx context.Context, name string, version uint64) (*api.Job, error) {
	opts, cancel := query(ctx, requestTimeout)
	defer cancel()
	job, _, err := c.api.Jobs().Info(name, opts)
	switch {
	case isNotFound(err):
		return nil, fmt.Errorf("%w: Nomad has no job %q: register it with `nomad job run`", ErrNoTemplate, name)
	case err != nil:
		return nil, fmt.Errorf("read template %q: %w", name, err)
	case value(job.Stop):
		return nil, fmt.Errorf("%w: job %q was stopped: register it again with `nomad job run`", ErrNoTemplate, name)
	}
	if version != 0 && value(job.JobModifyIndex) != version {
		job, err = c.earlierTemplate(ctx, name, version)
		if err != nil {
			return nil, err
		}
	}
	if err := checkTemplate(job, c.driver); err != nil {
		return job, err
	}
	return job, assignPool(job, c.pool)
}

// earlierTemplate finds a version of a job among those that Nomad keeps: by
// default the last six, or since it was last purged.
func (c *Client) earlierTemplate(ctx context.Context, name string, version uint64) (*api.Job, error) {
	opts, cancel := query(ctx, requestTimeout)
	defer cancel()
	kept, _, _, err := c.api.Jobs().Versions(name, false, opts)
	if err != nil && !isNotFound(err) {
		return nil, fmt.Errorf("read the versions of template %q: %w", name, err)
	}
	for _, job := range kept {
		if value(job.JobModifyIndex) == version && !value(job.Stop) {
			return job, nil
		}
	}
	return nil, fmt.Errorf("%w: job %q was modified, and Nomad no longer has the version with JobModifyIndex %d", ErrTemplateVersion, name, version)
}

// checkTemplate says what a job lacks to be a template whose tasks the driver
// runs: it returns nil or a *TemplateError with every fault.
func checkTemplate(job *api.Job, driver string) error {
	r := &reviewer{driver: driver}
	r.job(job)
	r.perGPU = r.needPerGPU(job)
	r.parameterized(job.ParameterizedJob)
	if len(job.TaskGroups) != 1 {
		r.fault("job", "has %d groups: keep one, which describes a single member; gangd runs it once per node", len(job.TaskGroups))
	}
	for _, group := range job.TaskGroups {
		r.group(group)
	}
	if len(r.faults) == 0 {
		return nil
	}
	return &TemplateError{Template: value(job.ID), Faults: r.faults}
}

// reviewer collects faults.
type reviewer struct {
	driver string
	perGPU gang.Need
	faults []Fault
}

func (r *reviewer) fault(where, format string, args ...any) {
	r.faults = append(r.faults, Fault{Where: where, Problem: fmt.Sprintf(format, args...)})
}

func (r *reviewer) job(job *api.Job) {
	if strings.HasPrefix(value(job.ID), gang.LanePrefix) {
		r.fault("job", "the name prefix %q is reserved for lanes: rename the job", gang.LanePrefix)
	}
	if kind := value(job.Type); kind != api.JobTypeBatch {
		r.fault("job", "type is %q: set type = \"batch\"", kind)
	}
	if job.IsPeriodic() {
		r.fault("job > periodic", "gangd decides when a gang runs: remove the block")
	}
	if job.IsMultiregion() {
		r.fault("job > multiregion", "a gang runs in one region: remove the block")
	}
	if text, given := job.Meta[MetaMaxGPUs]; given {
		if gpus, err := strconv.Atoi(text); err != nil || gpus < 1 {
			r.fault("job > meta", "%s = %q is not a positive integer", MetaMaxGPUs, text)
		}
	}
	if text, given := job.Meta[MetaEstimate]; given {
		if d, err := timespan.Parse(text); err != nil || d <= 0 {
			r.fault("job > meta", "%s = %q is not a valid duration: use a value such as \"5m\" or \"90s\"", MetaEstimate, text)
		}
	}
}

func (r *reviewer) needPerGPU(job *api.Job) gang.Need {
	amount := func(key, unit string) int {
		n, err := strconv.ParseUint(cmp.Or(job.Meta[key], "0"), 10, 24)
		if err != nil {
			r.fault("job > meta", "%s = %q is not valid: use a whole number of %s, such as 8000", key, job.Meta[key], unit)
		}
		return int(n)
	}
	return gang.Need{CPUMHz: amount(MetaCPUPerGPU, "MHz"), MemoryMiB: amount(MetaMemoryPerGPU, "MiB")}
}

func (r *reviewer) parameterized(p *api.ParameterizedJobConfig) {
	if p == nil {
		r.fault("job", "is not parameterized: add a block parameterized { meta_required = [%q] }", MetaLane)
		return
	}
	const where = "job > parameterized"
	if p.Payload == "required" {
		r.fault(where, "payload is required, but gangd sends none: set payload = \"forbidden\", and pass input in the gang's params")
	}
	if !slices.Contains(p.MetaRequired, MetaLane) && !slices.Contains(p.MetaOptional, MetaLane) {
		r.fault(where, "meta_required lacks %q: add it", MetaLane)
	}
	for _, key := range p.MetaRequired {
		if key != MetaLane {
			r.fault(where, "meta_required has %q, but gangd sets only %q: move it to the job's meta block, or pass it in the gang's params", key, MetaLane)
		}
	}
}

func (r *reviewer) group(g *api.TaskGroup) {
	if g == nil {
		r.fault("job", "has an empty group: remove it")
		return
	}
	where := fmt.Sprintf("group %q", value(g.Name))
	if g.Count != nil && *g.Count != 1 {
		r.fault(where, "count is %d: set count = 1; the gang file sets the gang's size", *g.Count)
	}
	r.restart(where, g.RestartPolicy)
	if p := g.ReschedulePolicy; p == nil || value(p.Attempts) != 0 || value(p.Unlimited) {
		r.fault(where+" > reschedule", "gangd handles rescheduling: set attempts = 0 and unlimited = false")
	}
	//lint:ignore SA1019 Nomad before 1.8 has these two, and no disconnect block.
	if g.MaxClientDisconnect != nil || g.StopAfterClientDisconnect != nil || g.Disconnect != nil {
		r.fault(where, "gangd handles disconnected nodes: remove disconnect, max_client_disconnect and stop_after_client_disconnect")
	}
	if g.MaxRunDuration != nil {
		r.fault(where, "max_run_duration would end a warm lane during a later gang: remove it, and set max_run in the gang file or the tier")
	}
	if g.Scaling != nil {
		r.fault(where+" > scaling", "gangd decides how many lanes run: remove the block")
	}
	if len(g.Tasks) != 1 {
		r.fault(where, "has %d tasks: keep the one that runs the member, and move setup steps into its command", len(g.Tasks))
	}
	for _, task := range g.Tasks {
		r.task(where, task)
		// Nomad gives a task that says nothing its group's policy.
		if task != nil && task.RestartPolicy != nil && !reflect.DeepEqual(task.RestartPolicy, g.RestartPolicy) {
			r.restart(fmt.Sprintf("%s > task %q", where, task.Name), task.RestartPolicy)
		}
	}
}

func (r *reviewer) task(group string, t *api.Task) {
	if t == nil {
		r.fault(group, "has an empty task: remove it")
		return
	}
	where := fmt.Sprintf("%s > task %q", group, t.Name)
	if t.Driver != r.driver {
		r.fault(where, "driver is %q: set driver = %q", t.Driver, r.driver)
	} else {
		settings, faults := taskconfig.Review(t.Config)
		switch {
		case (settings.RunAsTenant || settings.RunAsService) && t.User != "":
			r.fault(where, "user cannot be combined with run_as: remove one of them")
		case !settings.RunAsTenant && !settings.RunAsService && settings.Overrides != nil && (t.User == "" || t.User == "root" || t.User == "0"):
			r.fault(where, `allow_overrides requires an unprivileged user: set run_as = "tenant" in config, or set user to an account other than root`)
		}
		if (settings.RunAsTenant || settings.Overrides != nil) && slices.ContainsFunc(t.Templates, readsTaskFile) {
			r.fault(where+" > template", "tenants' code could replace the source, which Nomad evaluates as root: put its text in data")
		}
		if park, memory := settings.ParkBytes>>20, need(t.Resources).MemoryMiB; park > 0 && park >= int64(memory) {
			r.fault(where+" > config", "park_memory: %dMiB must be less than the task's memory of %dMiB, which includes it: raise resources.memory", park, memory)
		}
		if problem := taskconfig.ImageEnvProblem(t.Env); problem != "" && settings.Image != "" {
			r.fault(where+" > env", "%s", problem)
		}
		for _, f := range faults {
			r.fault(where+" > config", "%v", f)
		}
	}
	if r.perGPU.CPUMHz > 0 && need(t.Resources).Cores > 0 {
		r.fault(where+" > resources", "cores cannot be combined with %s: remove one of them", MetaCPUPerGPU)
	}
	if t.Lifecycle != nil {
		r.fault(where+" > lifecycle", "a member must be a main task: remove the block")
	}
	if t.Schedule != nil {
		r.fault(where+" > schedule", "Nomad would stop lanes during a gang: remove the block, and use maintenance windows")
	}
	if len(t.ScalingPolicies) > 0 {
		r.fault(where+" > scaling", "resizing would replace lanes during a gang: remove the block")
	}
	if t.DispatchPayload != nil {
		r.fault(where+" > dispatch_payload", "gangd sends no payload: remove the block")
	}
	if t.Resources != nil && len(t.Resources.Devices) > 0 {
		r.fault(where+" > resources > device", "gangd assigns each member's GPUs: remove the block")
	}
}

func readsTaskFile(t *api.Template) bool {
	source := value(value(t).SourcePath)
	return source != "" && (!strings.HasPrefix(source, "/") || strings.Contains(source, "${NOMAD_"))
}

func (r *reviewer) restart(where string, p *api.RestartPolicy) {
	if p == nil || value(p.Attempts) != 0 || value(p.Mode) != api.RestartPolicyModeFail {
		r.fault(where+" > restart", "members cannot restart individually: set attempts = 0 and mode = \"fail\"")
	}
}

// value is what p points to, or the zero value.
func value[T any](p *T) T {
	if p == nil {
		var zero T
		return zero
	}
	return *p
}
