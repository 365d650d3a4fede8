package client

// WaitCode says why a gang is pending, or why a placed gang is not making progress. Later releases may add codes.
type WaitCode string

// The wait codes. This is their only list: the server uses these constants, and tests check the manual against them.
const (
	// The gang is not eligible to start.
	WaitHeld                WaitCode = "held"                 // a user or an operator holds it
	WaitDependency          WaitCode = "dependency"           // a gang that it depends on has not ended
	WaitArrayLimit          WaitCode = "array_limit"          // its array is at its concurrency limit
	WaitBackoff             WaitCode = "backoff"              // it is backing off after a failure
	WaitQuota               WaitCode = "quota"                // its tenant or organization is at its GPU limit
	WaitBudget              WaitCode = "budget"               // the budget of its tenant or organization is used up
	WaitTemplateUnavailable WaitCode = "template_unavailable" // its template is stopped, missing or invalid

	// The free GPUs are not enough.
	WaitCapacity   WaitCode = "capacity"   // too few are free
	WaitGPUModel   WaitCode = "gpu_model"  // too few are of one suitable model
	WaitTopology   WaitCode = "topology"   // too few are in one required domain
	WaitFragmented WaitCode = "fragmented" // too few are on individual nodes
	WaitConstraint WaitCode = "constraint" // too few nodes meet the gang's restrictions

	// Something else goes first.
	WaitFairShare   WaitCode = "fair_share"         // a tenant with less usage went first
	WaitReserved    WaitCode = "reserved_for_other" // the gang would delay another gang's reservation
	WaitMaintenance WaitCode = "maintenance"        // the gang would overlap a maintenance window

	// The cluster is getting ready for the gang.
	WaitStarting     WaitCode = "starting"            // a new leader is reconciling
	WaitVictims      WaitCode = "waiting_for_victims" // preempted gangs are still stopping
	WaitUploading    WaitCode = "uploading"           // its checkpoint is still being uploaded
	WaitWeights      WaitCode = "weights"             // too few nodes have its model or image on disk
	WaitWarmLane     WaitCode = "warm_lane"           // it waits for lanes that have its model loaded
	WaitProvisioning WaitCode = "provisioning"        // a capacity pool has yet to deliver its nodes

	// The gang is placed.
	WaitLastSave    WaitCode = "last_save"    // it is running, and stops on request once it has saved
	WaitNodeSuspect WaitCode = "node_suspect" // one of its nodes is silent
	WaitBlobStore   WaitCode = "blob_store"   // it waits for the blob store
)
