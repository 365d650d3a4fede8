package nomad

import (
	"cmp"
	"context"
	"fmt"
	"net/url"
	"slices"

	"github.com/hashicorp/nomad/api"
	"golang.org/x/sync/errgroup"

	"github.com/gangd/gangd/internal/nomad/feasibility"
)

// nodeRequests bounds the requests for nodes under way at once: Nomad's lists
// carry neither metadata nor devices.
const nodeRequests = 8

// Nomad's words for how a node is.
const (
	NodeReady = api.NodeStatusReady
	NodeDown  = api.NodeStatusDown
)

// Node is a node as the servers know it.
type Node struct {
	ID, Name, Datacenter, Pool, Class string
	// Status is one of the constants above, or another of Nomad's.
	Status   string
	Eligible bool
	Draining bool
	// Driver says why gangd's task driver runs no lanes there; empty where it does.
	Driver string
	// Meta is what the operator wrote.
	Meta    map[string]string
	Devices []Device
	// DuplicateGroups are device groups of other plugins that offer any of Devices.
	DuplicateGroups []string
	// CPUMHz and MemoryMiB are what it has for tasks, CoreMHz what Nomad counts
	// for one core of it; 0 where that is not known.
	CPUMHz, CoreMHz, MemoryMiB int
	// Foreign is what allocations of other jobs hold of that.
	Foreign Foreign
	// Properties are what jobs can select on.
	Properties *feasibility.Node
}

// Device is a GPU that gangd's device plugin listed, so that a lane can be
// pinned to it. Its health is 5 to 10 s old.
type Device struct {
	// ID is its UUID.
	ID      string
	Healthy bool
	// Description says why it is not healthy.
	Description string
	// Attributes are those of its group, as the plugin gave them.
	Attributes map[string]DeviceAttribute
}

// DeviceAttribute is a text or a whole number.
type DeviceAttribute struct {
	String string
	Int    int64
}

// nodeWire is what Nomad's API and its events have in common.
type nodeWire struct {
	ID, Name, NodePool            string
	Status, SchedulingEligibility string
	Datacenter, NodeClass         string
	Attributes                    map[string]string
	HostVolumes                   map[string]struct{ ReadOnly bool }
	DrainStrategy                 *struct{}
	Meta                          map[string]string
	Drivers                       map[string]struct {
		Detected, Healthy bool
		HealthDescription string
	}
	ReservedResources *capacityWire
	NodeResources     *struct {
		capacityWire
		Devices []struct {
			Vendor, Type, Name string
			Attributes         map[string]DeviceAttribute
			Instances          []struct {
				ID, HealthDescription string
				Healthy               bool
			}
		}
	}
	ModifyIndex uint64
}

// capacityWire is what a node has, or keeps for itself.
type capacityWire struct {
	Cpu    struct{ CpuShares, TotalCpuCores int }
	Memory struct{ MemoryMB int }
}

func (w *nodeWire) node() Node {
	n := Node{
		ID: w.ID, Name: w.Name, Datacenter: w.Datacenter, Pool: w.NodePool, Class: w.NodeClass, Status: w.Status, Meta: w.Meta,
		Eligible: w.SchedulingEligibility == api.NodeSchedulingEligible, Draining: w.DrainStrategy != nil,
	}
	// Both mean missed heartbeats. Nomad says disconnected if the node has lanes.
	if n.Status == api.NodeStatusDisconnected {
		n.Status = NodeDown
	}
	switch d, known := w.Drivers[Driver]; {
	case !known || !d.Detected:
		n.Driver = "not detected by Nomad"
	case !d.Healthy:
		n.Driver = cmp.Or(d.HealthDescription, "reported unhealthy by Nomad")
	}
	if w.NodeResources == nil {
		return n
	}
	n.Properties = w.properties()
	n.CPUMHz = w.NodeResources.Cpu.CpuShares
	n.MemoryMiB = w.NodeResources.Memory.MemoryMB
	if cores := w.NodeResources.Cpu.TotalCpuCores; cores > 0 {
		n.CoreMHz = n.CPUMHz / cores
	}
	if r := w.ReservedResources; r != nil {
		n.CPUMHz = max(0, n.CPUMHz-r.Cpu.CpuShares)
		n.MemoryMiB = max(0, n.MemoryMiB-r.Memory.MemoryMB)
	}
	for _, group := range w.NodeResources.Devices {
		if group.Vendor+"/"+group.Type+"/" != deviceGroup && (!isShared(group.Attributes) || pinsByID.Unmet(n.Properties) != "") {
			continue // another plugin may list the same GPU
		}
		for _, instance := range group.Instances {
			n.Devices = append(n.Devices, Device{
				ID: instance.ID, Healthy: instance.Healthy, Description: instance.HealthDescription,
				Attributes: attributesOf(group.Attributes, instance.ID),
			})
		}
	}
	n.DuplicateGroups = w.duplicateGroups(n.Devices)
	return n
}

// duplicateGroups finds GPUs that can be double-booked: Nomad accounts for
// devices by group, not by ID.
func (w *nodeWire) duplicateGroups(ours []Device) (names []string) {
	for _, group := range w.NodeResources.Devices {
		kind := group.Vendor + "/" + group.Type + "/"
		for _, instance := range group.Instances {
			if kind != deviceGroup && !isShared(group.Attributes) && slices.ContainsFunc(ours, func(d Device) bool { return d.ID == instance.ID }) {
				names = append(names, kind+group.Name)
				break
			}
		}
	}
	return names
}

// nodes reads all nodes with their metadata and devices, one request for each that is not cached, and
// returns the index before which no change is missing. Nodes that go while it
// reads are left out.
func (c *Client) nodes(ctx context.Context) ([]*nodeWire, uint64, error) {
	stubs, index, err := c.nodeStubs(ctx)
	if err != nil {
		return nil, 0, err
	}
	found := make([]*nodeWire, len(stubs))
	group, ctx := errgroup.WithContext(ctx)
	group.SetLimit(nodeRequests)
	for i, stub := range stubs {
		found[i] = c.knownNodes.get(stub.ID, stub.ModifyIndex)
		if found[i] != nil {
			continue
		}
		group.Go(func() (err error) {
			found[i], err = c.node(ctx, stub.ID)
			return err
		})
	}
	if err := group.Wait(); err != nil {
		return nil, 0, err
	}
	present := found[:0]
	for _, wire := range found {
		if wire != nil {
			present = append(present, wire)
		}
	}
	c.knownNodes.replace(present)
	return present, index, nil
}

// nodeStub is what gangd needs of an entry in the list of nodes.
type nodeStub struct {
	ID          string
	ModifyIndex uint64
}

func (c *Client) nodeStubs(ctx context.Context) ([]nodeStub, uint64, error) {
	var stubs []nodeStub
	index, err := pages(ctx, api.QueryOptions{}, func(opts *api.QueryOptions) (*api.QueryMeta, error) {
		var page []nodeStub
		meta, err := c.api.Raw().Query("/v1/nodes", &page, opts)
		stubs = append(stubs, page...)
		return meta, err
	})
	if err != nil {
		return nil, 0, fmt.Errorf("list nodes: %w", err)
	}
	return stubs, index, nil
}

func (c *Client) nodeIDs(ctx context.Context) ([]string, uint64, error) {
	stubs, index, err := c.nodeStubs(ctx)
	ids := make([]string, len(stubs))
	for i, stub := range stubs {
		ids[i] = stub.ID
	}
	return ids, index, err
}

// node returns nil if there is no such node.
func (c *Client) node(ctx context.Context, id string) (*nodeWire, error) {
	opts, cancel := query(ctx, requestTimeout)
	defer cancel()
	wire := new(nodeWire)
	_, err := c.api.Raw().Query("/v1/node/"+url.PathEscape(id), wire, opts)
	if isNotFound(err) {
		return nil, nil
	}
	if err != nil {
		return nil, fmt.Errorf("read node %s: %w", id, err)
	}
	return wire, nil
}
