package gang

// LaneParking is the status of a lane that can switch models.
type LaneParking struct {
	Lane LaneID `json:"lane"`
	GPUs []int  `json:"gpus"`
	// Active is the model on the GPUs, or the one that the lane is switching to.
	Active      string `json:"active_model"`
	ActiveBytes int64  `json:"active_bytes"`
	// Switching is true until Active is on the GPUs.
	Switching bool `json:"switching,omitempty"`
	// UsedBytes includes ActiveBytes.
	UsedBytes   int64         `json:"used_bytes"`
	BudgetBytes int64         `json:"budget_bytes"`
	Parked      []ParkedModel `json:"parked,omitempty"`
}

// ParkingSummary totals the lanes that can switch models. It names the models of all tenants.
type ParkingSummary struct {
	Lanes       int   `json:"lanes"`
	UsedBytes   int64 `json:"used_bytes"`
	BudgetBytes int64 `json:"budget_bytes"`
	// Models are sorted by name.
	Models []ModelParking `json:"models,omitempty"`
}

// ModelParking counts the lanes of a ParkingSummary that hold a model.
type ModelParking struct {
	Model        string `json:"model"`
	ActiveLanes  int    `json:"active_lanes"`
	ParkedLanes  int    `json:"parked_lanes"`
	LoadingLanes int    `json:"loading_lanes"`
	// Bytes is the host RAM of all those copies.
	Bytes int64 `json:"bytes"`
}

// ModelLocation says where a queued gang's model is. It counts only the lanes that the gang could use.
type ModelLocation struct {
	Model       string `json:"model"`
	ActiveLanes int    `json:"active_lanes"`
	ParkedLanes int    `json:"parked_lanes"`
	// DiskNodes is nil unless the model is in the registry.
	DiskNodes *int `json:"disk_nodes,omitempty"`
	// WakeMillis and LoadMillis are 0 if unknown.
	WakeMillis int64 `json:"wake_ms,omitempty"`
	LoadMillis int64 `json:"load_ms,omitempty"`
}
