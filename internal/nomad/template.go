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
	// MetaLane is the dispatch meta key that passes the lane's ID to its keeper.
	MetaLane = "gangd_lane"
	// MetaEstimate is the template meta key for the typical run time of its gangs, such as "5m".
	MetaEstimate = "gangd_estimate"
	// MetaMaxGPUs is the template meta key for the size of the largest gang that its program can run.
	MetaMaxGPUs = "gangd_max_gpus"
	// MetaCPUPerGPU, in MHz, and MetaMemoryPerGPU, in MiB, scale a member's resources with its GPUs.
	MetaCPUPerGPU    = "gangd_cpu_per_gpu"
	MetaMemoryPerGPU = "gangd_memory_per_gpu"
	// MetaNodeMemoryPercent is the template meta key for the part of a node's memory to which a lane with all of the
	// node's GPUs grows, in order to park more models.
	MetaNodeMemoryPercent = "gangd_node_memory_percent"
)

// maxNodeMemoryPercent leaves memory for the operating system, for which Nomad reserves none by default.
const maxNodeMemoryPercent = 90

// ErrNoTemplate indicates that the template's job does not exist or was stopped.
var ErrNoTemplate = errors.New("no such template")

// ErrTemplateVersion indicates that the template exists, but not in the requested version: the operator has changed
// it, and Nomad no longer retains the old version.
var ErrTemplateVersion = errors.New("the template has changed")

// Template holds the properties of a validated template job that the rest of gangd needs.
type Template struct {
	// Version is Nomad's JobModifyIndex: it changes whenever the operator
	// changes the job.
	Version uint64
	// Estimate is the template's gangd_estimate, or 0 if it is not set.
	Estimate time.Duration
	// ReadyTimeout is how long members may take to become ready, or 0 if it is not set.
	ReadyTimeout time.Duration
	// Need is the CPU and memory that each member reserves on its node.
	Need gang.Need
	// NeedPerGPU raises Need in proportion to a member's GPUs.
	NeedPerGPU gang.Need
	// Requirements restrict the nodes on which members can run.
	Requirements *feasibility.Requirements
	// RunnerProtocol is true if the ranks speak the runner protocol.
	RunnerProtocol bool
	// Image is the OCI reference of the container that the ranks run in, or empty.
	Image string
	// Launcher is true if the template sets a launcher, a program that starts the command.
	Launcher bool
	// Overrides is nil if gangs may override nothing.
	Overrides *gang.OverridePolicy
	// StaticPorts is true if the template reserves a static port, so that a node can run only one of its lanes.
	StaticPorts bool
	// RunAsTenant is true if the ranks run as their tenant's Unix user.
	RunAsTenant bool
	// RunAsService is true if the ranks run as gangd's service user.
	RunAsService bool
	// Isolation describes the kernel isolation features that the nodes must support.
	Isolation gang.Isolation
	// User is the task's user, or empty.
	User string
	// ParkBytes is the template's park_memory, or 0.
	ParkBytes int64
	// NodeMemoryPercent is the template's gangd_node_memory_percent, or 0.
	NodeMemoryPercent int
	// PrivateNetwork is true if each lane has only a loopback network, so that members cannot reach each other.
	PrivateNetwork bool
	// LoadTogether is the template's load_together.
	LoadTogether bool
	// MaxGPUs is the template's gangd_max_gpus, or 0.
	MaxGPUs int
}

// ValidationError is one reason why a job is not a valid template.
type ValidationError struct {
	// Where is the path of blocks, e.g. `group "member" > restart`.
	Where string
	// Problem describes what is wrong and how to fix it.
	Problem string
}

func (e ValidationError) Error() string { return e.Where + ": " + e.Problem }

// TemplateError lists all validation errors of a template.
type TemplateError struct {
	Template string
	Errors   []ValidationError
}

func (e *TemplateError) Error() string {
	lines := make([]string, len(e.Errors))
	for i, err := range e.Errors {
		lines[i] = err.Error()
	}
	if len(lines) == 1 {
		return fmt.Sprintf("job %q is not a valid template: %s", e.Template, lines[0])
	}
	return fmt.Sprintf("job %q is not a valid template:\n  %s", e.Template, strings.Join(lines, "\n  "))
}

// Template reads and validates the current version of a template. The error wraps ErrNoTemplate if the job is
// missing, and is a *TemplateError if it is invalid.
func (c *Client) Template(ctx context.Context, name string) (Template, error) {
	job, err := c.readTemplate(ctx, name, 0)
	if err != nil {
		return Template{}, err
	}
	// The job was validated above, so the errors below can be ignored.
	t := Template{Version: value(job.JobModifyIndex), NeedPerGPU: new(validator).needPerGPU(job)}
	t.Requirements = new(requirements(job, job.TaskGroups[0]))
	t.Estimate, _ = timespan.Parse(job.Meta[MetaEstimate])
	t.MaxGPUs, _ = strconv.Atoi(job.Meta[MetaMaxGPUs])
	settings, _ := taskconfig.Parse(job.TaskGroups[0].Tasks[0].Config)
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
	t.NodeMemoryPercent, _ = strconv.Atoi(job.Meta[MetaNodeMemoryPercent])
	t.PrivateNetwork = settings.PrivateNetwork
	t.RunAsService = settings.RunAsService
	t.Isolation = settings.Isolation
	t.LoadTogether = settings.LoadTogether
	t.RunnerProtocol = task.Config["protocol"] != taskconfig.ProtocolNone
	t.Need = needOf(task.Resources)
	return t, nil
}

// needOf returns the resources that Nomad reserves for a task. It excludes memory_max, which Nomad does not reserve.
func needOf(r *api.Resources) gang.Need {
	if r == nil {
		return gang.Need{}
	}
	n := gang.Need{CPUMHz: value(r.CPU), Cores: value(r.Cores), MemoryMiB: value(r.MemoryMB)}
	if n.Cores > 0 {
		n.CPUMHz = 0 // Nomad uses either cores or MHz
	}
	return n
}

// readTemplate reads and validates one version of a template, or the latest if version is 0. If the job is stopped,
// it returns ErrNoTemplate for every version.
func (c *Client) readTemplate(ctx context.Context, name string, version uint64) (*api.Job, error) {
	opts, cancel := queryOptions(ctx, requestTimeout)
	defer cancel()
	job, _, err := c.api.Jobs().Info(name, opts)
	switch {
	case isNotFound(err):
		return nil, fmt.Errorf("%w: Nomad has no job %q; an operator can register it with `nomad job run`", ErrNoTemplate, name)
	case err != nil:
		return nil, fmt.Errorf("read template %q: %w", name, err)
	case value(job.Stop):
		return nil, fmt.Errorf("%w: job %q was stopped; an operator can register it again with `nomad job run`", ErrNoTemplate, name)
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

// earlierTemplate returns an older version of a job. By default, Nomad retains the last six versions since the job
// was last purged.
func (c *Client) earlierTemplate(ctx context.Context, name string, version uint64) (*api.Job, error) {
	opts, cancel := queryOptions(ctx, requestTimeout)
	defer cancel()
	versions, _, _, err := c.api.Jobs().Versions(name, false, opts)
	if err != nil && !isNotFound(err) {
		return nil, fmt.Errorf("read the versions of template %q: %w", name, err)
	}
	for _, job := range versions {
		if value(job.JobModifyIndex) == version && !value(job.Stop) {
			return job, nil
		}
	}
	return nil, fmt.Errorf("%w: job %q was modified, and Nomad no longer has the version with JobModifyIndex %d", ErrTemplateVersion, name, version)
}

// checkTemplate validates a job as a template for the given driver. It returns nil or a *TemplateError with all
// validation errors.
func checkTemplate(job *api.Job, driver string) error {
	v := &validator{driver: driver}
	v.checkJob(job)
	v.perGPU = v.needPerGPU(job)
	v.checkParameterized(job.ParameterizedJob)
	if len(job.TaskGroups) != 1 {
		v.addError("job", "has %d groups: keep one, which describes a single member; gangd runs it once per node", len(job.TaskGroups))
	}
	for _, group := range job.TaskGroups {
		v.checkGroup(group)
	}
	if len(v.errs) == 0 {
		return nil
	}
	return &TemplateError{Template: value(job.ID), Errors: v.errs}
}

// validator collects the validation errors of a template.
type validator struct {
	driver string
	perGPU gang.Need
	errs   []ValidationError
}

func (v *validator) addError(where, format string, args ...any) {
	v.errs = append(v.errs, ValidationError{Where: where, Problem: fmt.Sprintf(format, args...)})
}

func (v *validator) checkJob(job *api.Job) {
	if strings.HasPrefix(value(job.ID), gang.LanePrefix) {
		v.addError("job", "the name prefix %q is reserved for lanes: rename the job", gang.LanePrefix)
	}
	if kind := value(job.Type); kind != api.JobTypeBatch {
		v.addError("job", "type is %q: set type = \"batch\"", kind)
	}
	if job.IsPeriodic() {
		v.addError("job > periodic", "gangd decides when a gang runs: remove the block")
	}
	if job.IsMultiregion() {
		v.addError("job > multiregion", "a gang runs in one region: remove the block")
	}
	if text, given := job.Meta[MetaMaxGPUs]; given {
		if gpus, err := strconv.Atoi(text); err != nil || gpus < 1 {
			v.addError("job > meta", "%s = %q is not a positive integer", MetaMaxGPUs, text)
		}
	}
	if text, given := job.Meta[MetaNodeMemoryPercent]; given {
		if percent, err := strconv.Atoi(text); err != nil || percent < 0 || percent > maxNodeMemoryPercent {
			v.addError("job > meta", "%s = %q is not a whole number from 0 to %d", MetaNodeMemoryPercent, text, maxNodeMemoryPercent)
		}
	}
	if text, given := job.Meta[MetaEstimate]; given {
		if d, err := timespan.Parse(text); err != nil || d <= 0 {
			v.addError("job > meta", "%s = %q is not a valid duration: use a value such as \"5m\" or \"90s\"", MetaEstimate, text)
		}
	}
}

func (v *validator) needPerGPU(job *api.Job) gang.Need {
	amount := func(key, unit string) int {
		n, err := strconv.ParseUint(cmp.Or(job.Meta[key], "0"), 10, 24)
		if err != nil {
			v.addError("job > meta", "%s = %q is not valid: use a whole number of %s, such as 8000", key, job.Meta[key], unit)
		}
		return int(n)
	}
	return gang.Need{CPUMHz: amount(MetaCPUPerGPU, "MHz"), MemoryMiB: amount(MetaMemoryPerGPU, "MiB")}
}

func (v *validator) checkParameterized(p *api.ParameterizedJobConfig) {
	if p == nil {
		v.addError("job", "is not parameterized: add a block parameterized { meta_required = [%q] }", MetaLane)
		return
	}
	const where = "job > parameterized"
	if p.Payload == "required" {
		v.addError(where, "payload is required, but gangd sends none: set payload = \"forbidden\", and pass input in the gang's params")
	}
	if !slices.Contains(p.MetaRequired, MetaLane) && !slices.Contains(p.MetaOptional, MetaLane) {
		v.addError(where, "meta_required lacks %q: add it", MetaLane)
	}
	for _, key := range p.MetaRequired {
		if key != MetaLane {
			v.addError(where, "meta_required has %q, but gangd sets only %q: move it to the job's meta block, or pass it in the gang's params", key, MetaLane)
		}
	}
}

func (v *validator) checkGroup(g *api.TaskGroup) {
	if g == nil {
		v.addError("job", "has an empty group: remove it")
		return
	}
	where := fmt.Sprintf("group %q", value(g.Name))
	if g.Count != nil && *g.Count != 1 {
		v.addError(where, "count is %d: set count = 1; the gang file sets the gang's size", *g.Count)
	}
	v.checkRestart(where, g.RestartPolicy)
	if p := g.ReschedulePolicy; p == nil || value(p.Attempts) != 0 || value(p.Unlimited) {
		v.addError(where+" > reschedule", "gangd handles rescheduling: set attempts = 0 and unlimited = false")
	}
	//lint:ignore SA1019 Nomad before 1.8 has these two, and no disconnect block.
	if g.MaxClientDisconnect != nil || g.StopAfterClientDisconnect != nil || g.Disconnect != nil {
		v.addError(where, "gangd handles disconnected nodes: remove disconnect, max_client_disconnect and stop_after_client_disconnect")
	}
	if g.MaxRunDuration != nil {
		v.addError(where, "max_run_duration would end a warm lane during a later gang: remove it, and set max_run in the gang file or the tier")
	}
	if g.Scaling != nil {
		v.addError(where+" > scaling", "gangd decides how many lanes run: remove the block")
	}
	if len(g.Tasks) != 1 {
		v.addError(where, "has %d tasks: keep the one that runs the member, and move setup steps into its command", len(g.Tasks))
	}
	for _, task := range g.Tasks {
		v.checkTask(where, task)
		// Nomad copies the group's policy to a task that has none, so report only a policy that differs.
		if task != nil && task.RestartPolicy != nil && !reflect.DeepEqual(task.RestartPolicy, g.RestartPolicy) {
			v.checkRestart(fmt.Sprintf("%s > task %q", where, task.Name), task.RestartPolicy)
		}
	}
}

func (v *validator) checkTask(group string, t *api.Task) {
	if t == nil {
		v.addError(group, "has an empty task: remove it")
		return
	}
	where := fmt.Sprintf("%s > task %q", group, t.Name)
	if t.Driver != v.driver {
		v.addError(where, "driver is %q: set driver = %q", t.Driver, v.driver)
	} else {
		settings, configErrs := taskconfig.Parse(t.Config)
		switch {
		case (settings.RunAsTenant || settings.RunAsService) && t.User != "":
			v.addError(where, "user cannot be combined with run_as: remove one of them")
		case !settings.RunAsTenant && !settings.RunAsService && settings.Overrides != nil && (t.User == "" || t.User == "root" || t.User == "0"):
			v.addError(where, `allow_overrides requires an unprivileged user: set run_as = "tenant" in config, or set user to an account other than root`)
		}
		if (settings.RunAsTenant || settings.Overrides != nil) && slices.ContainsFunc(t.Templates, readsTaskFile) {
			v.addError(where+" > template", "tenants' code could replace the source, which Nomad evaluates as root: put its text in data")
		}
		parkMiB := settings.ParkBytes >> 20
		memoryMiB := needOf(t.Resources).MemoryMiB
		if parkMiB > 0 && parkMiB >= int64(memoryMiB) {
			v.addError(where+" > config", "park_memory: %dMiB must be less than the task's memory of %dMiB, which includes it: raise resources.memory", parkMiB, memoryMiB)
		}
		if problem := taskconfig.ImageEnvProblem(t.Env); problem != "" && settings.Image != "" {
			v.addError(where+" > env", "%s", problem)
		}
		for _, configErr := range configErrs {
			v.addError(where+" > config", "%v", configErr)
		}
	}
	if v.perGPU.CPUMHz > 0 && needOf(t.Resources).Cores > 0 {
		v.addError(where+" > resources", "cores cannot be combined with %s: remove one of them", MetaCPUPerGPU)
	}
	if t.Lifecycle != nil {
		v.addError(where+" > lifecycle", "a member must be a main task: remove the block")
	}
	if t.Schedule != nil {
		v.addError(where+" > schedule", "Nomad would stop lanes during a gang: remove the block, and use maintenance windows")
	}
	if len(t.ScalingPolicies) > 0 {
		v.addError(where+" > scaling", "resizing would replace lanes during a gang: remove the block")
	}
	if t.DispatchPayload != nil {
		v.addError(where+" > dispatch_payload", "gangd sends no payload: remove the block")
	}
	if t.Resources != nil && len(t.Resources.Devices) > 0 {
		v.addError(where+" > resources > device", "gangd assigns each member's GPUs: remove the block")
	}
}

// readsTaskFile reports whether the source of a template block may be in the task's directories, which the task can write to.
func readsTaskFile(t *api.Template) bool {
	source := value(value(t).SourcePath)
	return source != "" && (!strings.HasPrefix(source, "/") || strings.Contains(source, "${NOMAD_"))
}

func (v *validator) checkRestart(where string, p *api.RestartPolicy) {
	if p == nil || value(p.Attempts) != 0 || value(p.Mode) != api.RestartPolicyModeFail {
		v.addError(where+" > restart", "members cannot restart individually: set attempts = 0 and mode = \"fail\"")
	}
}

// value returns *p, or the zero value if p is nil.
func value[T any](p *T) T {
	if p == nil {
		var zero T
		return zero
	}
	return *p
}
