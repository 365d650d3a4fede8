package client

// LaneParking is the host RAM of a lane that can switch models.
type LaneParking struct {
	Lane        string        `json:"lane" jsonschema:"Lane ID"`
	GPUs        []int         `json:"gpus" jsonschema:"GPU indexes"`
	Active      string        `json:"active_model" jsonschema:"The model on the GPUs, or the one that the lane is switching to"`
	ActiveBytes int64         `json:"active_bytes" jsonschema:"Size of the active model's copy in RAM; 0 if it exceeds the budget"`
	Switching   bool          `json:"switching,omitempty" jsonschema:"The active model is not on the GPUs yet"`
	UsedBytes   int64         `json:"used_bytes" jsonschema:"RAM of the active and the parked models"`
	BudgetBytes int64         `json:"budget_bytes" jsonschema:"The lane's RAM for models"`
	Parked      []ParkedModel `json:"parked,omitempty" jsonschema:"The other models in RAM"`
}

// ParkedModel is a model in a lane's host RAM.
type ParkedModel struct {
	Model   string `json:"model" jsonschema:"NAME or NAME@VERSION"`
	Bytes   int64  `json:"bytes" jsonschema:"Its size, or the space that is reserved while it loads"`
	Loading bool   `json:"loading,omitempty" jsonschema:"It is being loaded in the background"`
}

// ParkingSummary totals the lanes that can switch models.
type ParkingSummary struct {
	Lanes       int            `json:"lanes" jsonschema:"Number of lanes that can switch models"`
	UsedBytes   int64          `json:"used_bytes" jsonschema:"Host RAM of the active and the parked models"`
	BudgetBytes int64          `json:"budget_bytes" jsonschema:"Sum of the lanes' RAM for models"`
	Models      []ModelParking `json:"models,omitempty" jsonschema:"Sorted by name"`
}

// ModelParking counts the lanes of a ParkingSummary that hold a model.
type ModelParking struct {
	Model        string `json:"model" jsonschema:"NAME or NAME@VERSION"`
	ActiveLanes  int    `json:"active_lanes" jsonschema:"Lanes that have it on their GPUs"`
	ParkedLanes  int    `json:"parked_lanes" jsonschema:"Lanes that have it in host RAM"`
	LoadingLanes int    `json:"loading_lanes" jsonschema:"Lanes that are loading it in the background"`
	Bytes        int64  `json:"bytes" jsonschema:"Host RAM of all those copies"`
}

// ModelLocation says where a queued gang's model is.
type ModelLocation struct {
	Model       string `json:"model" jsonschema:"NAME or NAME@VERSION"`
	ActiveLanes int    `json:"active_lanes" jsonschema:"Lanes, idle or busy, that the gang could use and that have the model on their GPUs"`
	ParkedLanes int    `json:"parked_lanes" jsonschema:"Such lanes that have it in host RAM"`
	DiskNodes   *int   `json:"disk_nodes,omitempty" jsonschema:"Nodes that have its files. Absent unless the model is in the registry"`
	WakeMillis  int64  `json:"wake_ms,omitempty" jsonschema:"Time to move it from host RAM to the GPUs, if known"`
	LoadMillis  int64  `json:"load_ms,omitempty" jsonschema:"Time to load it from disk, if known"`
}
