package nomad

import (
	"context"
	"encoding/hex"
	"errors"
	"fmt"
	"maps"
	"net/http"
	"strings"
	"time"

	"github.com/hashicorp/nomad/api"
)

// Foreign holds the resources of a node that are used by foreign allocations. Those are the allocations of other
// jobs, in every namespace that gangd's token may read, and the stuck allocations of closed lanes.
type Foreign struct {
	CPUMHz, MemoryMiB int
	// Devices maps the ID of each used device to the job that uses it. It is nil if no device is used.
	Devices map[string]string
	// Occupied is true if a foreign allocation, other than a stuck lane's, uses a device or belongs to a job that is
	// not a system job. Events lack the job type, so a new allocation without a device counts only from the next
	// list.
	Occupied bool
}

const (
	// allNamespaces is Nomad's namespace wildcard.
	allNamespaces = "*"
	// maxForeign limits the number of foreign allocations that are tracked.
	maxForeign = 1 << 20
	// stuckAfter exceeds the time that Nomad normally takes to report the end of a stopped lane.
	stuckAfter = time.Minute
	// foreignFilter is a Nomad filter expression that excludes terminal allocations, which hold no resources.
	foreignFilter = `ClientStatus != "complete" and ClientStatus != "failed" and ClientStatus != "lost"`
)

// foreignWire holds the fields of Nomad's list responses and events that describe an allocation's resources.
type foreignWire struct {
	ID, Namespace, JobID, NodeID string
	ClientStatus, JobType        string
	DesiredStatus                string
	ModifyTime                   int64 // in Unix nanoseconds
	AllocatedResources           *struct {
		Tasks          map[string]taskUse
		TaskLifecycles map[string]*struct {
			Hook    string
			Sidecar bool
		}
	}
}

type taskUse struct {
	Cpu     struct{ CpuShares int }
	Memory  struct{ MemoryMB int }
	Devices []struct{ DeviceIDs []string }
}

// uses returns the CPU and memory that Nomad reserves for the allocation. Tasks that never run at the same time share
// their reservation, as in AllocatedResources.Comparable in Nomad's nomad/structs.
func (w *foreignWire) uses() (cpuMHz, memoryMiB int) {
	if w.AllocatedResources == nil {
		return 0, 0
	}
	var prestart, main, poststop, sidecar taskUse
	for name, task := range w.AllocatedResources.Tasks {
		into := &main
		if lifecycle := w.AllocatedResources.TaskLifecycles[name]; lifecycle != nil {
			switch {
			case lifecycle.Hook == api.TaskLifecycleHookPrestart && lifecycle.Sidecar:
				into = &sidecar
			case lifecycle.Hook == api.TaskLifecycleHookPrestart:
				into = &prestart
			case lifecycle.Hook == api.TaskLifecycleHookPoststop:
				into = &poststop
			}
		}
		into.Cpu.CpuShares += task.Cpu.CpuShares
		into.Memory.MemoryMB += task.Memory.MemoryMB
	}
	return sidecar.Cpu.CpuShares + max(prestart.Cpu.CpuShares, main.Cpu.CpuShares, poststop.Cpu.CpuShares),
		sidecar.Memory.MemoryMB + max(prestart.Memory.MemoryMB, main.Memory.MemoryMB, poststop.Memory.MemoryMB)
}

func (w *foreignWire) devices() (ids []string) {
	if w.AllocatedResources == nil {
		return nil
	}
	for _, task := range w.AllocatedResources.Tasks {
		for _, group := range task.Devices {
			ids = append(ids, group.DeviceIDs...)
		}
	}
	return ids
}

// stuck reports whether the allocation is still running long after it was stopped. A Nomad 1.6 client that restarts
// just as a task ends never reports the end, and the server keeps the resources reserved (hashicorp/nomad#23684).
func (w *foreignWire) stuck() bool {
	return w.DesiredStatus == api.AllocDesiredStatusStop && w.ClientStatus == api.AllocClientStatusRunning &&
		time.Since(time.Unix(0, w.ModifyTime)) > stuckAfter
}

// foreignUsage tracks the resources that foreign allocations use, in a few machine words per allocation. Each entry
// of nodes is the sum of the entries of allocations that point to it.
type foreignUsage struct {
	// home is the namespace of the lanes.
	home string
	// allocations holds the node and the resources of each tracked allocation.
	allocations map[allocationID]allocationUsage
	nodes       map[string]*nodeUsage
	// full is true if allocations were ignored because of maxForeign.
	full bool
}

// allocationID is the UUID of an allocation.
type allocationID [16]byte

type allocationUsage struct {
	node              *nodeUsage
	cpuMHz, memoryMiB int32
	occupies          bool
}

// nodeUsage is the sum of the foreign allocations on one node.
type nodeUsage struct {
	node              string
	allocations       int
	occupants         int // allocations that make it Occupied
	cpuMHz, memoryMiB int
	devices           map[string]deviceOwner
}

// deviceOwner identifies the allocation that uses a device.
type deviceOwner struct {
	job        string
	allocation allocationID
}

func newForeignUsage(home string) *foreignUsage {
	return &foreignUsage{home: home, allocations: make(map[allocationID]allocationUsage), nodes: make(map[string]*nodeUsage)}
}

// update records the current state of an allocation. It returns the ID of the allocation's node if that node's usage
// changed, or else "". An allocation never changes its node or its resources.
func (c *foreignUsage) update(w *foreignWire) (node string) {
	id, ok := parseID(w.ID)
	if !ok {
		return ""
	}
	old, known := c.allocations[id]
	if c.isLane(w) && !known && !w.stuck() {
		return ""
	}
	switch ended := (Allocation{ClientStatus: w.ClientStatus}).Ended(); {
	case known && ended:
		c.drop(id, old)
		return old.node.node
	case known && old.occupies && w.isStoppedHold():
		c.drop(id, old)
	case known || ended:
		return ""
	case len(c.allocations) >= maxForeign:
		c.full = true
		return ""
	}
	c.add(id, w)
	return w.NodeID
}

func (c *foreignUsage) isLane(w *foreignWire) bool {
	_, _, lane := LaneOf(w.JobID)
	return lane && w.Namespace == c.home
}

func (c *foreignUsage) add(id allocationID, w *foreignWire) {
	h := c.nodes[w.NodeID]
	if h == nil {
		h = &nodeUsage{node: w.NodeID}
		c.nodes[w.NodeID] = h
	}
	cpu, memory := w.uses()
	devices := w.devices()
	s := allocationUsage{h, int32(cpu), int32(memory), !c.isLane(w) && !w.isStoppedHold() && (devices != nil || w.JobType != "" && w.JobType != api.JobTypeSystem)}
	if s.occupies {
		h.occupants++
	}
	c.allocations[id] = s
	h.allocations++
	h.cpuMHz += int(s.cpuMHz)
	h.memoryMiB += int(s.memoryMiB)
	for _, device := range devices {
		if h.devices == nil {
			h.devices = make(map[string]deviceOwner)
		}
		h.devices[device] = deviceOwner{w.JobID, id}
	}
}

func (c *foreignUsage) drop(id allocationID, s allocationUsage) {
	delete(c.allocations, id)
	h := s.node
	h.allocations--
	if s.occupies {
		h.occupants--
	}
	h.cpuMHz -= int(s.cpuMHz)
	h.memoryMiB -= int(s.memoryMiB)
	maps.DeleteFunc(h.devices, func(_ string, owner deviceOwner) bool { return owner.allocation == id })
	if h.allocations == 0 {
		delete(c.nodes, h.node)
	}
}

// on returns the foreign usage of a node.
func (c *foreignUsage) on(node string) Foreign {
	h := c.nodes[node]
	if h == nil {
		return Foreign{}
	}
	f := Foreign{CPUMHz: h.cpuMHz, MemoryMiB: h.memoryMiB, Occupied: h.occupants > 0}
	for device, owner := range h.devices {
		if f.Devices == nil {
			f.Devices = make(map[string]string, len(h.devices))
		}
		f.Devices[device] = owner.job
	}
	return f
}

// parseID parses a UUID in Nomad's format.
func parseID(text string) (id allocationID, ok bool) {
	raw, err := hex.DecodeString(strings.ReplaceAll(text, "-", ""))
	if err != nil || len(raw) != len(id) {
		return id, false
	}
	return allocationID(raw), true
}

// foreign lists the foreign allocations, and returns their usage and the Raft index of the list.
func (c *Client) foreign(ctx context.Context) (*foreignUsage, uint64, error) {
	found := newForeignUsage(c.namespace)
	notLanes := fmt.Sprintf(` and (Namespace != %q or JobID not matches "^gangd[.].*[.][^.]+$" or DesiredStatus == "stop")`, c.namespace)
	opts := api.QueryOptions{Namespace: c.scope(), Filter: foreignFilter + notLanes, Params: map[string]string{"resources": "true", "task_states": "false"}}
	index, err := unpaged(ctx, opts, func(opts *api.QueryOptions) (*api.QueryMeta, error) {
		var page []foreignWire
		meta, err := c.api.Raw().Query("/v1/allocations", &page, opts)
		for i := range page {
			found.update(&page[i])
		}
		return meta, err
	})
	if err != nil {
		c.narrow(err)
		return nil, 0, fmt.Errorf("list allocations of other jobs: %w", err)
	}
	if found.full {
		c.log.Warn("too many allocations of other jobs to track: gangd may choose nodes that lack free resources", "counted", maxForeign)
	}
	return found, index, nil
}

// scope returns the namespace whose allocations are tracked, which is normally the wildcard.
func (c *Client) scope() string {
	if c.narrowed.Load() {
		return c.namespace
	}
	return allNamespaces
}

// narrow permanently restricts the client to its own namespace if err is a permission error. It logs one warning.
func (c *Client) narrow(err error) {
	var response api.UnexpectedResponseError
	if !errors.As(err, &response) || response.StatusCode() != http.StatusForbidden || c.narrowed.Swap(true) {
		return
	}
	c.log.Warn("gangd's token cannot read allocations in all namespaces: resources used by other jobs are detected only when Nomad rejects a lane. "+
		"Grant read-job for namespace \"*\" in its policy and restart gangd", "namespace", c.namespace)
}
