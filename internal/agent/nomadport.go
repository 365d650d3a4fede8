package agent

import (
	"context"
	"errors"
	"time"

	"github.com/hashicorp/go-hclog"

	"github.com/gangd/gangd/gangd/client"
	"github.com/gangd/gangd/internal/config"
	"github.com/gangd/gangd/internal/coordinator/msg"
	"github.com/gangd/gangd/internal/gang/gpumodel"
	"github.com/gangd/gangd/internal/nomad"
	"github.com/gangd/gangd/internal/scheduler/cluster"
)

// nomadPort adapts the Nomad client to leader.Nomad, through which the coordinator opens lanes.
type nomadPort struct {
	client   *nomad.Client
	topology config.Topology
	pool     string
	log      hclog.Logger
}

// CheckTemplate implements leader.Nomad.
func (p *nomadPort) CheckTemplate(ctx context.Context, name string) (msg.Template, error) {
	t, err := p.client.RecentTemplate(ctx, name)
	return msg.Template(t), templateError(err)
}

// OpenLane implements leader.Nomad.
func (p *nomadPort) OpenLane(ctx context.Context, o msg.OpenLane) (uint64, error) {
	opened, err := p.client.OpenLane(ctx, nomad.LaneRequest{
		Lane: o.Lane, Template: o.Template, TemplateVersion: o.TemplateVersion, Node: o.Node, UUIDs: o.UUIDs, Overrides: o.Overrides,
		ExtraMiB: o.ExtraMiB,
	})
	return opened.TemplateVersion, templateError(err)
}

// PurgeLane implements leader.Nomad.
func (p *nomadPort) PurgeLane(ctx context.Context, job string) error {
	return p.client.PurgeLane(ctx, job)
}

// HoldNode implements leader.Nomad.
func (p *nomadPort) HoldNode(ctx context.Context, node string) error {
	return p.client.HoldNode(ctx, node)
}

// templateError wraps a template-related error from the Nomad client in the matching coordinator error, which
// determines whether the template is to blame. It returns other errors unchanged.
func templateError(err error) error {
	var invalid *nomad.TemplateError
	switch {
	case errors.Is(err, nomad.ErrTemplateVersion):
		return classifiedError{err, msg.ErrTemplateVersion}
	case errors.Is(err, nomad.ErrGangVolumeDenied):
		return classifiedError{err, msg.ErrGangDenied}
	case errors.Is(err, nomad.ErrVolumeDenied):
		return classifiedError{err, msg.ErrTemplateDenied}
	case errors.Is(err, nomad.ErrNoTemplate):
		return classifiedError{err, msg.ErrTemplateMissing}
	case errors.As(err, &invalid):
		return classifiedError{err, msg.ErrTemplate}
	}
	return err
}

// classifiedError wraps an error from the Nomad client, and keeps its message. With errors.Is, it also matches kind,
// which is one of the coordinator's errors.
type classifiedError struct {
	error
	kind error
}

// Is reports whether target matches the coordinator error.
func (e classifiedError) Is(target error) bool { return errors.Is(e.kind, target) }

// Unwrap returns the Nomad client's original error.
func (e classifiedError) Unwrap() error { return e.error }

// Watch implements leader.Nomad.
func (p *nomadPort) Watch(ctx context.Context, observe func(msg.Input)) error {
	warnings, err := p.client.CheckScheduler(ctx)
	if err != nil {
		p.log.Warn("failed to read Nomad's scheduler configuration", "error", err)
	}
	queueWarnings, err := p.client.CheckBatchQueue(ctx)
	if err != nil {
		p.log.Warn("failed to check Nomad's batch queue", "error", err)
	}
	for _, w := range append(warnings, queueWarnings...) {
		p.log.Warn(w)
	}
	return p.client.Watch(ctx, func(e nomad.Event) {
		for _, in := range p.inputs(e) {
			observe(in)
		}
	})
}

// inputs converts a Nomad event to coordinator inputs.
func (p *nomadPort) inputs(e nomad.Event) []msg.Input {
	switch e := e.(type) {
	case nomad.Resync:
		return p.resyncInputs(e)
	case nomad.NodeChanged:
		if p.inPool(e.Node) {
			return []msg.Input{msg.NodeChanged{Node: p.nodeView(e.Node)}}
		}
		return []msg.Input{msg.NodeRemoved{ID: e.ID}}
	case nomad.NodeGone:
		return []msg.Input{msg.NodeRemoved{ID: e.ID}}
	case nomad.AllocationChanged:
		return []msg.Input{msg.LaneJobChanged{Job: laneJobOfAllocation(e.Allocation)}}
	case nomad.LaneBlocked:
		return []msg.Input{msg.LaneBlocked{Lane: e.Lane, Reason: e.Reason, Mismatch: e.Mismatch}}
	case nomad.LanesQueued:
		return []msg.Input{msg.LanesQueued(e)}
	case nomad.LaneGone:
		return []msg.Input{msg.LaneJobRemoved{Lane: e.Lane}}
	case nomad.TemplateChanged:
		return templateInputs(e)
	case nomad.JobsBlocked:
		var blocked msg.JobsBlocked
		for _, group := range e.Groups {
			blocked.Groups = append(blocked.Groups, msg.BlockedGroup(group))
		}
		return []msg.Input{blocked}
	}
	return nil
}

func templateInputs(t nomad.TemplateChanged) (out []msg.Input) {
	if t.Placement != nil {
		out = append(out, msg.TemplatePlacement(*t.Placement))
	}
	return append(out, msg.TemplateSeen{Name: t.Name, Version: t.Version})
}

// resyncInputs converts a full listing to coordinator inputs. For lanes that were removed or blocked while the event
// stream was down, it adds the inputs that the stream would have produced.
func (p *nomadPort) resyncInputs(e nomad.Resync) []msg.Input {
	var nodes msg.NodesListed
	for _, n := range e.Nodes {
		if p.inPool(n) {
			nodes.Nodes = append(nodes.Nodes, p.nodeView(n))
		}
	}
	// Templates come first, because the decisions that the node list triggers depend on them.
	var out []msg.Input
	for _, t := range e.Templates {
		out = append(out, templateInputs(t)...)
	}
	jobs := msg.LaneJobsListed{Age: time.Since(e.Began)}
	var missed []msg.Input
	for _, l := range e.Lanes {
		jobs.Jobs = append(jobs.Jobs, laneJob(l))
		if why := l.Blocked(); l.Gone {
			missed = append(missed, msg.LaneJobRemoved{Lane: l.Lane})
		} else if why != "" {
			missed = append(missed, msg.LaneBlocked{Lane: l.Lane, Reason: why, Mismatch: l.Children[0].Mismatch})
		}
	}
	return append(append(out, nodes, jobs), missed...)
}

// inPool reports whether a node belongs to the configured pool.
func (p *nomadPort) inPool(n nomad.Node) bool {
	return p.pool == "" || p.pool == "all" || n.Pool == "" || n.Pool == p.pool
}

// nodeView converts a Nomad node to the coordinator's view of it.
func (p *nomadPort) nodeView(n nomad.Node) msg.NodeView {
	v := msg.NodeView{
		ID: n.ID, Name: n.Name, Class: n.Class, Domains: domainsOf(n, p.topology), OtherJobs: n.Foreign.Occupied,
		Ready: n.Status == nomad.NodeReady, Down: n.Status == nomad.NodeDown, Eligible: n.Eligible, Draining: n.Draining,
		Devices:  make(map[string]msg.GPUView),
		Capacity: cluster.Resources{CPUMHz: n.CPUMHz, MemoryMiB: n.MemoryMiB}, CoreMHz: n.CoreMHz,
		Foreign: cluster.Resources{CPUMHz: n.Foreign.CPUMHz, MemoryMiB: n.Foreign.MemoryMiB}, HeldBy: n.Foreign.Devices,
	}
	if len(n.Devices) > 0 {
		v.Properties = n.Properties
		v.Versions = versionsOf(n)
	}
	for _, d := range n.Devices {
		v.Devices[d.ID] = gpuView(d)
	}
	return v
}

// versionsOf returns a node's software versions. The node must have a GPU.
func versionsOf(n nomad.Node) client.NodeVersions {
	versions := client.NodeVersions{Driver: n.Devices[0].Attributes["driver_version"].String}
	if n.Properties != nil {
		versions.Nomad = n.Properties.Attributes["nomad.version"]
		versions.Kernel = n.Properties.Attributes["kernel.version"]
	}
	return versions
}

// gpuView converts a GPU, using the attributes that gangd's device plugin reports.
func gpuView(d nomad.Device) msg.GPUView {
	number := func(name string) int { return int(d.Attributes[name].Int) }
	numa := -1
	if _, known := d.Attributes["numa_node"]; known {
		numa = number("numa_node")
	}
	return msg.GPUView{
		UUID: d.ID, Index: number("index"), Model: d.Attributes["model"].String, MemoryMiB: number("memory"),
		Variant: gpumodel.Variant(d.Attributes["product"].String),
		Island:  number("nvlink_island"), NUMA: numa, Healthy: d.Healthy, Reason: d.Description,
	}
}

// laneJob describes a lane's job by the newest allocation of its dispatched children.
func laneJob(l nomad.LaneJob) msg.LaneJob {
	out := msg.LaneJob{Job: l.Job, Lane: l.Lane}
	for _, child := range l.Children {
		if child.Allocation != nil {
			out = laneJobOfAllocation(*child.Allocation)
		}
	}
	return out
}

func laneJobOfAllocation(a nomad.Allocation) msg.LaneJob {
	return msg.LaneJob{
		Job: a.Job, Lane: a.Lane, Allocation: a.ID, Node: a.Node,
		Ended: a.Ended(), Failed: a.Failed, Ending: a.DesiredStatus == nomad.DesiredStop, Lost: a.ClientStatus == nomad.ClientLost,
		Stopped:   a.DesiredStatus == nomad.DesiredStop && a.ClientStatus == nomad.ClientComplete,
		Preempted: a.PreemptedBy != "",
		Invalid:   a.Invalid, WrongGPUs: a.WrongGPUs, MissingVariable: a.MissingVariable,
		Message: a.Message,
	}
}
