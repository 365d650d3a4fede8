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
	// childSeparator separates the parent's ID from the unique suffix in the ID of a dispatched job.
	childSeparator = "/dispatch-"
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
	// preemptionPriorityGap is how much lower a job's priority must be for Nomad to preempt the job
	// (scheduler/preemption.go of Nomad 1.6).
	preemptionPriorityGap = 10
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
	// ExtraMiB is added to the template's memory. It is negative on a small node.
	ExtraMiB int
}

// jobID returns the ID of the lane's pinned parent.
func (req LaneRequest) jobID() string { return gang.LaneJobID(req.Template, req.Node, req.Lane) }

// LaneOf returns the parent job ID and the lane for the ID of a pinned parent or a dispatched child. It is the
// inverse of gang.LaneJobID.
func LaneOf(jobID string) (parent string, lane gang.LaneID, ok bool) {
	if !strings.HasPrefix(jobID, gang.LanePrefix) {
		return "", "", false
	}
	// A template name may contain any character. Neither a lane ID nor Nomad's suffix for a child contains a dot.
	parent = jobID
	if i := strings.LastIndex(jobID, childSeparator); i > strings.LastIndexByte(jobID, '.') {
		parent = jobID[:i]
	}
	i := strings.LastIndexByte(parent, '.')
	if i < len(gang.LanePrefix) || i == len(parent)-1 {
		return "", "", false
	}
	return parent, gang.LaneID(parent[i+1:]), true
}

func (req LaneRequest) validate() error {
	switch {
	case req.Lane == "" || strings.ContainsAny(string(req.Lane), "./ "):
		return fmt.Errorf("open lane %q: invalid lane ID", req.Lane)
	case req.Node == "":
		return fmt.Errorf("open lane %s: no node specified", req.Lane)
	case len(req.UUIDs) == 0:
		return fmt.Errorf("open lane %s: no GPU specified", req.Lane)
	}
	// Nomad treats device requests as a set keyed by name, so a duplicate would not get a GPU.
	sorted := slices.Sorted(slices.Values(req.UUIDs))
	if len(slices.Compact(sorted)) != len(req.UUIDs) || slices.Contains(req.UUIDs, "") {
		return fmt.Errorf("open lane %s: duplicate GPUs in %q", req.Lane, req.UUIDs)
	}
	return nil
}

// pinTemplate turns a validated template into the pinned parent of one lane. It modifies and returns job.
func pinTemplate(job *api.Job, req LaneRequest) (*api.Job, error) {
	if len(job.TaskGroups) != 1 || len(job.TaskGroups[0].Tasks) != 1 || job.ParameterizedJob == nil {
		return nil, errors.New("pin a job: the template was not validated")
	}
	version := value(job.JobModifyIndex)
	clearServerFields(job)
	job.ID = new(req.jobID())
	job.Name = job.ID
	job.Priority = new(lanePriority)
	if job.Meta == nil {
		job.Meta = make(map[string]string)
	}
	job.Meta[metaVersion] = strconv.FormatUint(version, 10)
	// Put the node constraint first. Nomad visits every node, and stops at the first constraint that the node fails.
	// Any other failure reason therefore comes from the pinned node.
	job.Constraints = slices.Insert(job.Constraints, 0, api.NewConstraint("${node.unique.id}", "=", req.Node))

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
	scaleResources(task.Resources, new(validator).needPerGPU(job), req)
	addMemory(task.Resources, req.ExtraMiB)
	applyOverrides(group, req.Overrides)
	if req.Overrides != nil {
		markSingleUse(job)
	}
	task.Resources.Devices = nil
	for _, uuid := range req.UUIDs {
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
