package nomad

import (
	"errors"
	"fmt"
	"slices"
	"strconv"
	"strings"

	"github.com/hashicorp/nomad/api"

	"github.com/gangd/gangd/internal/gang"
	"github.com/gangd/gangd/internal/nomad/taskconfig"
)

const (
	// childMark separates the parent's ID from the unique suffix in the ID of a dispatched job.
	childMark = "/dispatch-"
	// metaVersion is the meta key in which a pinned parent records its template's version.
	metaVersion = "gangd_template_version"
	// deviceGroup is the vendor and type under which the device plugin lists
	// each GPU by its UUID.
	deviceGroup = "gangd/gpu/"
	// lanePriority is the Nomad job priority of every lane, regardless of its template. Jobs of equal priority never
	// preempt each other, which leaves preemption among gangs to gangd's tiers. The value is Nomad's default, so
	// lanes and default-priority jobs do not preempt each other either. Operators can give a job a higher priority to
	// run it before gangs.
	lanePriority = 50
	// preemptionStep is how much lower a priority must be for Nomad to preempt
	// it (scheduler/preemption.go of Nomad 1.6).
	preemptionStep = 10
)

// LaneRequest describes a lane to open.
type LaneRequest struct {
	Lane     gang.LaneID
	Template string
	// TemplateVersion is the version of the template to use. Zero means the latest.
	TemplateVersion uint64
	// Node is the Nomad node ID, and UUIDs identify GPUs on that node.
	Node  string
	UUIDs []string
	// Overrides holds the overrides of the gang for which the lane is opened, or is nil.
	Overrides *gang.Overrides
}

// job returns the ID of the lane's pinned parent.
func (o LaneRequest) job() string { return gang.LaneJobID(o.Template, o.Node, o.Lane) }

// LaneOf returns the parent job ID and the lane for the ID of a pinned parent or a dispatched child. It is the
// inverse of gang.LaneJobID.
func LaneOf(jobID string) (parent string, lane gang.LaneID, ok bool) {
	if !strings.HasPrefix(jobID, gang.LanePrefix) {
		return "", "", false
	}
	// A template name may contain any character. Neither a lane ID nor Nomad's suffix for a child contains a dot.
	parent = jobID
	if i := strings.LastIndex(jobID, childMark); i > strings.LastIndexByte(jobID, '.') {
		parent = jobID[:i]
	}
	i := strings.LastIndexByte(parent, '.')
	if i < len(gang.LanePrefix) || i == len(parent)-1 {
		return "", "", false
	}
	return parent, gang.LaneID(parent[i+1:]), true
}

func (o LaneRequest) validate() error {
	switch {
	case o.Lane == "" || strings.ContainsAny(string(o.Lane), "./ "):
		return fmt.Errorf("open lane %q: invalid lane ID", o.Lane)
	case o.Node == "":
		return fmt.Errorf("open lane %s: no node specified", o.Lane)
	case len(o.UUIDs) == 0:
		return fmt.Errorf("open lane %s: no GPU specified", o.Lane)
	}
	// Nomad treats device requests as a set keyed by name.
	sorted := slices.Sorted(slices.Values(o.UUIDs))
	if len(slices.Compact(sorted)) != len(o.UUIDs) || slices.Contains(o.UUIDs, "") {
		return fmt.Errorf("open lane %s: duplicate GPUs in %q", o.Lane, o.UUIDs)
	}
	return nil
}

// pinned turns a validated template into the pinned parent of one lane. It modifies and returns job.
func pinned(job *api.Job, o LaneRequest) (*api.Job, error) {
	if len(job.TaskGroups) != 1 || len(job.TaskGroups[0].Tasks) != 1 || job.ParameterizedJob == nil {
		return nil, errors.New("pin a job: the template was not validated")
	}
	version := value(job.JobModifyIndex)
	clearServerFields(job)
	job.ID = new(o.job())
	job.Name = job.ID
	job.Priority = new(lanePriority)
	if job.Meta == nil {
		job.Meta = make(map[string]string)
	}
	job.Meta[metaVersion] = strconv.FormatUint(version, 10)
	// Nomad visits every node, and checks the job's first constraint first. With the pin in that position, it checks
	// nothing else on other nodes, so any other failure reason comes from the pinned node.
	job.Constraints = slices.Insert(job.Constraints, 0, api.NewConstraint("${node.unique.id}", "=", o.Node))

	group := job.TaskGroups[0]
	if group.EphemeralDisk != nil {
		job.Meta[taskconfig.MetaDiskMiB] = strconv.Itoa(value(group.EphemeralDisk.SizeMB))
	}
	group.Count = new(1)
	group.RestartPolicy.Attempts = new(0)
	group.ReschedulePolicy.Attempts = new(0)
	group.ReschedulePolicy.Unlimited = new(false)

	task := group.Tasks[0]
	taskconfig.DeferInBlock(task.Config, task.Env)
	if task.Resources == nil {
		task.Resources = new(api.Resources)
	}
	scaleResources(task.Resources, new(validator).needPerGPU(job), o)
	applyOverrides(group, o.Overrides)
	if o.Overrides != nil {
		markSingleUse(job)
	}
	task.Resources.Devices = nil
	for _, uuid := range o.UUIDs {
		task.Resources.Devices = append(task.Resources.Devices, &api.RequestedDevice{Name: deviceGroup + uuid, Count: new(uint64(1))})
	}
	return job, nil
}

// clearServerFields clears the fields that Nomad set when the template was registered.
func clearServerFields(job *api.Job) {
	job.Stop = nil
	job.Stable = nil
	job.Status = nil
	job.StatusDescription = nil
	job.Version = nil
	job.SubmitTime = nil
	job.CreateIndex = nil
	job.ModifyIndex = nil
	job.JobModifyIndex = nil
	job.ParentID = nil
	job.NomadTokenID = nil
	job.DispatchIdempotencyToken = nil
	job.VersionTag = nil
	job.Payload = nil
	job.Dispatched = false
}
