package nomad

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"

	"github.com/hashicorp/nomad/api"
	"golang.org/x/sync/errgroup"

	"github.com/gangd/gangd/internal/gang"
	"github.com/gangd/gangd/internal/nomad/feasibility"
	"github.com/gangd/gangd/internal/nomad/taskconfig"
)

// TemplatePlacement holds the resource needs and node requirements of one version of a template.
type TemplatePlacement struct {
	Name         string
	Version      uint64
	Need         gang.Need
	NeedPerGPU   gang.Need
	Requirements feasibility.Requirements
}

// requirements returns the node requirements of a task group. Nomad has already added its implicit constraints, such
// as those for Vault, to a registered job.
func requirements(job *api.Job, group *api.TaskGroup) feasibility.Requirements {
	r := feasibility.Requirements{Datacenters: job.Datacenters, Pool: value(job.NodePool)}
	constraints := slices.Concat(job.Constraints, group.Constraints)
	for _, task := range group.Tasks {
		r.Drivers = append(r.Drivers, task.Driver)
		constraints = append(constraints, task.Constraints...)
		if task.Driver == Driver {
			constraints = append(constraints, isolationConstraints(task)...)
		}
	}
	for _, c := range constraints {
		if c != nil {
			r.Constraints = append(r.Constraints, feasibility.Constraint{Attribute: c.LTarget, Operator: c.Operand, Value: c.RTarget})
		}
	}
	for _, name := range slices.Sorted(maps.Keys(group.Volumes)) {
		if v := value(group.Volumes[name]); v.Type == "host" {
			if v.PerAlloc {
				v.Source += "[0]"
			}
			r.Volumes = append(r.Volumes, feasibility.Volume{Name: v.Source, ReadOnly: v.ReadOnly})
		}
	}
	return r
}

// isolationConstraints returns constraints that select the nodes that support the isolation that a task requests.
func isolationConstraints(task *api.Task) (constraints []*api.Constraint) {
	settings, _ := taskconfig.Parse(task.Config) // checkTemplate reports the validation errors
	for _, attribute := range settings.Isolation.ErrorAttributes() {
		constraints = append(constraints, api.NewConstraint("${attr."+attribute+"}", "is_not_set", ""))
	}
	if fmt.Sprint(task.Config["private_network"]) == "true" {
		constraints = append(constraints, api.NewConstraint("${attr."+taskconfig.PrivateNetworkAttribute+"}", "=", "true"))
	}
	return constraints
}

// placement returns the placement of a template, or nil if the job is not a valid template.
func (c *Client) placement(ctx context.Context, name string) (*TemplatePlacement, error) {
	t, err := c.Template(ctx, name)
	var invalid *TemplateError
	if errors.Is(err, ErrNoTemplate) || errors.As(err, &invalid) {
		return nil, nil
	}
	if err != nil {
		return nil, err
	}
	return &TemplatePlacement{Name: name, Version: t.Version, Need: t.Need, NeedPerGPU: t.NeedPerGPU, Requirements: *t.Requirements}, nil
}

// awaitVersion waits until reads return at least this version of a job. Nomad
// publishes an event before it commits the change, so a prompt read can miss it.
func (c *Client) awaitVersion(ctx context.Context, name string, version uint64) error {
	opts, cancel := queryOptions(ctx, requestTimeout)
	defer cancel()
	opts.WaitIndex = max(version, 1) - 1
	if _, _, err := c.api.Jobs().Info(name, opts); err != nil && !isNotFound(err) {
		return fmt.Errorf("wait for version %d of template %q: %w", version, name, err)
	}
	return nil
}

// addPlacements adds the placement to each template in an event. It reads placements from the API, because lists lack
// them and the stream encodes jobs differently.
func (c *Client) addPlacements(ctx context.Context, event Event) (Event, error) {
	var err error
	switch e := event.(type) {
	case TemplateChanged:
		err = c.awaitVersion(ctx, e.Name, e.Version)
		if err == nil {
			e.Placement, err = c.placement(ctx, e.Name)
		}
		event = e
	case Resync:
		group, ctx := errgroup.WithContext(ctx)
		group.SetLimit(maxConcurrentReads)
		for i := range e.Templates {
			group.Go(func() (err error) {
				e.Templates[i].Placement, err = c.placement(ctx, e.Templates[i].Name)
				return err
			})
		}
		err = group.Wait()
	}
	return event, err
}

// properties returns the values that job constraints can test.
func (w *nodeWire) properties() *feasibility.Node {
	n := &feasibility.Node{
		ID: w.ID, Name: w.Name, Datacenter: w.Datacenter, Class: w.NodeClass, Pool: w.NodePool,
		Attributes: w.Attributes, Meta: w.Meta,
	}
	for _, name := range slices.Sorted(maps.Keys(w.Drivers)) {
		if d := w.Drivers[name]; d.Detected && d.Healthy {
			n.Drivers = append(n.Drivers, name)
		}
	}
	for _, name := range slices.Sorted(maps.Keys(w.HostVolumes)) {
		n.Volumes = append(n.Volumes, feasibility.Volume{Name: name, ReadOnly: w.HostVolumes[name].ReadOnly})
	}
	for _, g := range w.NodeResources.Devices {
		n.Devices = append(n.Devices, feasibility.Device{Name: g.Vendor + "/" + g.Type + "/" + g.Name, Count: len(g.Instances)})
	}
	return n
}
