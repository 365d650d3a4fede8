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

// maxConcurrentReads limits concurrent requests for single nodes or templates. Nodes are read one by one because
// Nomad's node list lacks metadata and devices.
const maxConcurrentReads = 8

// Nomad's node statuses.
const (
	NodeReady = api.NodeStatusReady
	NodeDown  = api.NodeStatusDown
)

// Node is a Nomad client node, as the Nomad servers last saw it.
type Node struct {
	ID, Name, Datacenter, Pool, Class string
	// Status is NodeReady, NodeDown or another Nomad node status.
	Status   string
	Eligible bool
	Draining bool
	// Driver is the reason why gangd's task driver cannot run lanes on the node. It is empty if the driver is healthy.
	Driver string
	// Meta is the node metadata that the operator configured.
	Meta    map[string]string
	Devices []Device
	// DuplicateGroups are device groups of other plugins that offer any of Devices.
	DuplicateGroups []string
	// CPUMHz and MemoryMiB are the node's capacity for tasks, and CoreMHz is the speed that Nomad counts for one
	// core. Each is 0 if unknown.
	CPUMHz, CoreMHz, MemoryMiB int
	// Foreign is the part of that capacity that other jobs use.
	Foreign Foreign
	// Properties holds the values that job constraints can test.
	Properties *feasibility.Node
}

// Device is a GPU that gangd's device plugin reported, and to which a lane can be pinned. Its health is 5 to 10 s old.
type Device struct {
	// ID is the GPU's UUID.
	ID      string
	Healthy bool
	// Description is the reason why the GPU is unhealthy.
	Description string
	// Attributes are the attributes of the GPU's device group, as the plugin reported them.
	Attributes map[string]DeviceAttribute
}

// DeviceAttribute holds a string or an integer.
type DeviceAttribute struct {
	String string
	Int    int64
}

// nodeWire holds the node fields that both Nomad's API responses and its events contain.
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

// capacityWire holds a node's total or reserved resources.
type capacityWire struct {
	Cpu    struct{ CpuShares, TotalCpuCores int }
	Memory struct{ MemoryMB int }
}

func (w *nodeWire) node() Node {
	n := Node{
		ID: w.ID, Name: w.Name, Datacenter: w.Datacenter, Pool: w.NodePool, Class: w.NodeClass, Status: w.Status, Meta: w.Meta,
		Eligible: w.SchedulingEligibility == api.NodeSchedulingEligible, Draining: w.DrainStrategy != nil,
	}
	// Both statuses mean missed heartbeats. Nomad uses "disconnected" if the node has lanes.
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
			continue // not a group in which lanes can be pinned, although it may list the same GPUs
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

// duplicateGroups returns the names of other plugins' device groups that list any of gangd's GPUs. Such a GPU can be
// double-booked, because Nomad accounts for devices by group, not by ID.
func (w *nodeWire) duplicateGroups(gangdDevices []Device) (names []string) {
	for _, group := range w.NodeResources.Devices {
		kind := group.Vendor + "/" + group.Type + "/"
		for _, instance := range group.Instances {
			if kind != deviceGroup && !isShared(group.Attributes) && slices.ContainsFunc(gangdDevices, func(d Device) bool { return d.ID == instance.ID }) {
				names = append(names, kind+group.Name)
				break
			}
		}
	}
	return names
}

// listNodes reads all nodes with their metadata and devices, using one request for each node that is not cached. It
// also returns the Raft index up to which the result is complete. It omits nodes that are deregistered during the
// call.
func (c *Client) listNodes(ctx context.Context) ([]*nodeWire, uint64, error) {
	stubs, index, err := c.nodeStubs(ctx)
	if err != nil {
		return nil, 0, err
	}
	found := make([]*nodeWire, len(stubs))
	group, ctx := errgroup.WithContext(ctx)
	group.SetLimit(maxConcurrentReads)
	for i, stub := range stubs {
		found[i] = c.knownNodes.get(stub.ID, stub.ModifyIndex)
		if found[i] != nil {
			continue
		}
		group.Go(func() (err error) {
			found[i], err = c.readNode(ctx, stub.ID)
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

// nodeStub holds the fields that gangd needs from an entry of Nomad's node list.
type nodeStub struct {
	ID          string
	ModifyIndex uint64
}

func (c *Client) nodeStubs(ctx context.Context) ([]nodeStub, uint64, error) {
	var stubs []nodeStub
	index, err := listPages(ctx, api.QueryOptions{}, func(opts *api.QueryOptions) (*api.QueryMeta, error) {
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

// readNode reads one node from Nomad. It returns nil if there is no such node.
func (c *Client) readNode(ctx context.Context, id string) (*nodeWire, error) {
	opts, cancel := queryOptions(ctx, requestTimeout)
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
