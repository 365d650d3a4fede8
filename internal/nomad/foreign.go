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

// Foreign holds the resources of a node that are used by foreign allocations. A foreign allocation belongs to a job
// that is not a lane, in any namespace that gangd's token may read. The allocation of a closed lane counts as foreign
// too if Nomad never reports its end (see foreignWire.stuck).
type Foreign struct {
	CPUMHz, MemoryMiB int
	// Devices maps the ID of each used device to the job that uses it. It is nil if no device is used.
	Devices map[string]string
	// Occupied is true if a foreign allocation uses a device, or belongs to a job that is not a system job. The stuck
	// allocation of a closed lane does not count. Nomad's events lack the job type, so a new allocation without a
	// device counts only once the allocations have been listed again.
	Occupied bool
}

const (
	// allNamespaces is Nomad's namespace wildcard.
	allNamespaces = "*"
	// maxForeign limits the number of foreign allocations that are tracked.
	maxForeign = 1 << 20
	// stuckAfter is how long a stopped lane may keep running before it counts as stuck. Nomad normally reports its end sooner.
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
		Tasks          map[string]taskResourcesWire
		TaskLifecycles map[string]*struct {
			Hook    string
			Sidecar bool
		}
	}
}

type taskResourcesWire struct {
	Cpu     struct{ CpuShares int }
	Memory  struct{ MemoryMB int }
	Devices []struct{ DeviceIDs []string }
}

// reservedResources returns the CPU and memory that Nomad reserves for the allocation. Tasks that never run at the
// same time share their reservation, as in AllocatedResources.Comparable in Nomad's nomad/structs.
func (w *foreignWire) reservedResources() (cpuMHz, memoryMiB int) {
	if w.AllocatedResources == nil {
		return 0, 0
	}
	var prestart, main, poststop, sidecar taskResourcesWire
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
	// ownNamespace is the namespace of gangd's lanes.
	ownNamespace string
	// allocations holds the node and the resources of each tracked allocation.
	allocations map[allocationID]allocationUsage
	nodes       map[string]*nodeUsage
	// overflowed is true if allocations were ignored because of maxForeign.
	overflowed bool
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
	occupants         int // the number of allocations that make the node count as Foreign.Occupied
	cpuMHz, memoryMiB int
	devices           map[string]deviceOwner
}

// deviceOwner identifies the allocation that uses a device.
type deviceOwner struct {
	job        string
	allocation allocationID
}

func newForeignUsage(ownNamespace string) *foreignUsage {
	return &foreignUsage{ownNamespace: ownNamespace, allocations: make(map[allocationID]allocationUsage), nodes: make(map[string]*nodeUsage)}
}

// update records the current state of an allocation. It returns the ID of the allocation's node if that node's usage
// changed, or else "". An allocation never changes its node or its resources.
func (u *foreignUsage) update(w *foreignWire) (node string) {
	id, ok := parseID(w.ID)
	if !ok {
		return ""
	}
	old, known := u.allocations[id]
	if u.isLane(w) && !known && !w.stuck() {
		return ""
	}
	switch ended := (Allocation{ClientStatus: w.ClientStatus}).Ended(); {
	case known && ended:
		u.drop(id, old)
		return old.node.node
	case known && old.occupies && w.isStoppedHold():
		u.drop(id, old)
	case known || ended:
		return ""
	case len(u.allocations) >= maxForeign:
		u.overflowed = true
		return ""
	}
	u.add(id, w)
	return w.NodeID
}

func (u *foreignUsage) isLane(w *foreignWire) bool {
	_, _, lane := LaneOf(w.JobID)
	return lane && w.Namespace == u.ownNamespace
}

func (u *foreignUsage) add(id allocationID, w *foreignWire) {
	total := u.nodes[w.NodeID]
	if total == nil {
		total = &nodeUsage{node: w.NodeID}
		u.nodes[w.NodeID] = total
	}
	cpu, memory := w.reservedResources()
	devices := w.devices()
	nonSystemJob := w.JobType != "" && w.JobType != api.JobTypeSystem
	occupies := !u.isLane(w) && !w.isStoppedHold() && (devices != nil || nonSystemJob)
	usage := allocationUsage{node: total, cpuMHz: int32(cpu), memoryMiB: int32(memory), occupies: occupies}
	if usage.occupies {
		total.occupants++
	}
	u.allocations[id] = usage
	total.allocations++
	total.cpuMHz += int(usage.cpuMHz)
	total.memoryMiB += int(usage.memoryMiB)
	for _, device := range devices {
		if total.devices == nil {
			total.devices = make(map[string]deviceOwner)
		}
		total.devices[device] = deviceOwner{w.JobID, id}
	}
}

func (u *foreignUsage) drop(id allocationID, usage allocationUsage) {
	delete(u.allocations, id)
	total := usage.node
	total.allocations--
	if usage.occupies {
		total.occupants--
	}
	total.cpuMHz -= int(usage.cpuMHz)
	total.memoryMiB -= int(usage.memoryMiB)
	maps.DeleteFunc(total.devices, func(_ string, owner deviceOwner) bool { return owner.allocation == id })
	if total.allocations == 0 {
		delete(u.nodes, total.node)
	}
}

// onNode returns the foreign usage of a node.
func (u *foreignUsage) onNode(node string) Foreign {
	total := u.nodes[node]
	if total == nil {
		return Foreign{}
	}
	f := Foreign{CPUMHz: total.cpuMHz, MemoryMiB: total.memoryMiB, Occupied: total.occupants > 0}
	for device, owner := range total.devices {
		if f.Devices == nil {
			f.Devices = make(map[string]string, len(total.devices))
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

// listForeign lists the foreign allocations, and returns their usage and the Raft index of the list.
func (c *Client) listForeign(ctx context.Context) (*foreignUsage, uint64, error) {
	found := newForeignUsage(c.namespace)
	notLanes := fmt.Sprintf(` and (Namespace != %q or JobID not matches "^gangd[.].*[.][^.]+$" or DesiredStatus == "stop")`, c.namespace)
	opts := api.QueryOptions{Namespace: c.trackedNamespace(), Filter: foreignFilter + notLanes, Params: map[string]string{"resources": "true", "task_states": "false"}}
	index, err := listUnpaged(ctx, opts, func(opts *api.QueryOptions) (*api.QueryMeta, error) {
		var page []foreignWire
		meta, err := c.api.Raw().Query("/v1/allocations", &page, opts)
		for i := range page {
			found.update(&page[i])
		}
		return meta, err
	})
	if err != nil {
		c.restrictIfDenied(err)
		return nil, 0, fmt.Errorf("list allocations of other jobs: %w", err)
	}
	if found.overflowed {
		c.log.Warn("too many allocations of other jobs to track: gangd may choose nodes that lack free resources", "counted", maxForeign)
	}
	return found, index, nil
}

// trackedNamespace returns the namespace whose allocations are tracked, which is normally the wildcard.
func (c *Client) trackedNamespace() string {
	if c.ownNamespaceOnly.Load() {
		return c.namespace
	}
	return allNamespaces
}

// restrictIfDenied permanently restricts the client to its own namespace if err is a permission error. It logs one warning.
func (c *Client) restrictIfDenied(err error) {
	var response api.UnexpectedResponseError
	if !errors.As(err, &response) || response.StatusCode() != http.StatusForbidden {
		return
	}
	if alreadyRestricted := c.ownNamespaceOnly.Swap(true); alreadyRestricted {
		return
	}
	c.log.Warn("gangd's token cannot read allocations in all namespaces: resources used by other jobs are detected only when Nomad rejects a lane. "+
		"Grant read-job for namespace \"*\" in its policy and restart gangd", "namespace", c.namespace)
}
