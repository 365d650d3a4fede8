package gang

import "fmt"

// Lane is the state of a lane, stored in Consul under lanes/<node>/<id>.
type Lane struct {
	Version int       `json:"v"`
	ID      LaneID    `json:"id"`
	State   LaneState `json:"state"`
	Node    string    `json:"node"`
	// NodeName is the node's name when the lane was opened. It lets a new leader identify the lane's node before
	// Nomad responds.
	NodeName string `json:"node_name,omitempty"`
	// GPUs are indexes on the node, in rank order. UUIDs identify the same GPUs, in the same order.
	GPUs     []int    `json:"gpus"`
	UUIDs    []string `json:"uuids"`
	Template string   `json:"tmpl"`
	// RunAs, Profile and Need come from the gang that the lane was opened for. Releases before 0.4 stored no Need.
	RunAs   UnixUser `json:"run_as,omitempty"`
	Profile Profile  `json:"profile,omitempty"`
	Need    Need     `json:"need,omitzero"`
	// TemplateVersion is Nomad's JobModifyIndex of the template that the lane
	// was opened from.
	TemplateVersion uint64 `json:"tmpl_version,omitempty"`
	// Gang and Attempt identify the attempt that the lane runs, or was opened for. They are empty while the lane is
	// idle and unassigned.
	Gang    ID    `json:"gang,omitempty"`
	Attempt int   `json:"attempt,omitempty"`
	Member  int   `json:"member"`
	Fence   Fence `json:"fence,omitzero"`
	// Job is the ID of the lane's parameterized job in Nomad, which is pinned to its node.
	Job string `json:"job"`
	// Allocation is the ID of the admitted allocation. It is empty until one is admitted.
	Allocation string `json:"alloc,omitempty"`
	// Admitted is true once the lane's keeper has connected. It is false in a record that was rebuilt because the
	// stored one was corrupt.
	Admitted bool `json:"autonomous,omitempty"`
	// WritesVolume is true if the lane may write to shared storage. Its keeper then pauses or kills the ranks after
	// LostAfterMillis without contact to the leader.
	WritesVolume bool `json:"writes_volume,omitempty"`
	// LocalHost is true if the keeper found no writable network file system on its host.
	LocalHost bool `json:"local_host,omitempty"`
	// DelaysDrain is true if the lane has closed, but its allocation keeps running so that a drain waits for the
	// node's uploads.
	DelaysDrain bool `json:"delays_drain,omitempty"`
	// LostAfterMillis is the lost_after of the lane's gang. It does not change during an attempt, because the keeper
	// has a copy.
	LostAfterMillis int64 `json:"lost_after_ms,omitempty"`
	// Tenant is charged for the lane's GPUs from the time Held, in Unix milliseconds, until the GPUs are free.
	// Charged is set once that usage is in the ledger.
	Tenant  string `json:"tenant,omitempty"`
	Held    int64  `json:"held,omitempty"`
	Charged bool   `json:"charged,omitempty"`
	// Utilization is the GPU utilization that was measured since Held. It enters the ledger together with the GPU time.
	Utilization Utilization `json:"utilization,omitzero"`
	// GPUHourPrice is the hourly price of one of the lane's GPUs at the time Held.
	GPUHourPrice float64 `json:"gpu_hour_price,omitempty"`
	// Pins is the Pins.Key of the model and image versions that the lane uses.
	Pins string `json:"pins,omitempty"`
	// Together is set if its template has load_together.
	Together LoadedTogether `json:"together,omitzero"`
	// ParkBytes is the amount of host RAM in which the lane may park models.
	ParkBytes int64 `json:"park_bytes,omitempty"`
	// ExtraMiB is the lane's memory less its template's, so it is negative on a small node. Need and ParkBytes include it.
	ExtraMiB int `json:"extra_mib,omitempty"`
	// Switched is true once the lane has been ordered to switch models. From then on, Model and Pins describe the
	// model of the latest such order. Only the keeper knows whether the switch has happened.
	Switched bool `json:"switched,omitempty"`
	// Model is the model that its runner has loaded, and Reuse says which gangs may reuse it. Both come from its last gang.
	Model string `json:"model,omitempty"`
	Reuse Reuse  `json:"reuse,omitempty"`
	Why   string `json:"why,omitempty"`
}

// Uncharged reports whether a tenant has yet to be charged for the lane's GPUs.
func (l *Lane) Uncharged() bool { return l.Held > 0 && !l.Charged }

// LaneKey returns the Consul key of a lane's record.
func LaneKey(node string, id LaneID) string { return "lanes/" + node + "/" + string(id) }

// DecodeLane reads a lane's record.
func DecodeLane(key string, value []byte) (*Lane, error) {
	l := new(Lane)
	err := decode(key, value, l)
	l.upgrade()
	return l, err
}

func (l *Lane) checkIntegrity(key string) error {
	switch {
	case LaneKey(l.Node, l.ID) != key:
		return fmt.Errorf("record belongs to lane %q on node %q", l.ID, l.Node)
	case !laneTransitions.has(l.State):
		return fmt.Errorf("invalid lane state %q", l.State)
	case l.Member < 0 || l.Member >= MaxGPUs:
		return fmt.Errorf("invalid member index %d", l.Member)
	}
	return checkGPUIndexes(l.GPUs)
}
