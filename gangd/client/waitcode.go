package client

// WaitCode says why a gang is pending, or why a placed gang is not making progress. Later releases may add codes.
type WaitCode string

// The wait codes. This is the only list of them: the server uses these constants, and tests check the manual against them.
const (
	// The gang is not eligible to start.
	WaitHeld                WaitCode = "held"                 // a user or an operator holds the gang
	WaitDependency          WaitCode = "dependency"           // a dependency of the gang has not ended
	WaitArrayLimit          WaitCode = "array_limit"          // the gang's array is at its concurrency limit
	WaitBackoff             WaitCode = "backoff"              // the gang is backing off after a failure
	WaitQuota               WaitCode = "quota"                // the tenant or organization is at its GPU limit
	WaitBudget              WaitCode = "budget"               // the budget of the tenant or organization is used up
	WaitTemplateUnavailable WaitCode = "template_unavailable" // the gang's template is stopped, missing or invalid

	// The free GPUs cannot hold the gang.
	WaitCapacity   WaitCode = "capacity"   // too few GPUs are free
	WaitGPUModel   WaitCode = "gpu_model"  // too few free GPUs are of one suitable model
	WaitTopology   WaitCode = "topology"   // too few free GPUs are in one required domain
	WaitFragmented WaitCode = "fragmented" // too few GPUs are free on individual nodes
	WaitConstraint WaitCode = "constraint" // too few nodes meet the gang's restrictions

	// Another gang or a maintenance window has precedence.
	WaitFairShare     WaitCode = "fair_share"         // a tenant with less usage went first
	WaitReserved      WaitCode = "reserved_for_other" // the gang would delay another gang's reservation
	WaitMaintenance   WaitCode = "maintenance"        // the gang would overlap a maintenance window
	WaitReservedNodes WaitCode = "reserved_nodes"     // a window reserves the free nodes for other tenants

	// The cluster is getting ready for the gang.
	WaitStarting     WaitCode = "starting"            // a new leader is reconciling
	WaitVictims      WaitCode = "waiting_for_victims" // preempted gangs are still stopping
	WaitUploading    WaitCode = "uploading"           // the gang's checkpoint is still being uploaded
	WaitWeights      WaitCode = "weights"             // too few nodes have the gang's model or image on disk
	WaitWarmLane     WaitCode = "warm_lane"           // the gang waits for lanes that have its model loaded
	WaitProvisioning WaitCode = "provisioning"        // a capacity pool has not delivered the nodes yet

	// The gang is placed.
	WaitLastSave    WaitCode = "last_save"    // the gang is running, and stops on request once it has saved
	WaitNodeSuspect WaitCode = "node_suspect" // one of the gang's nodes sends no heartbeats
	WaitBlobStore   WaitCode = "blob_store"   // the gang waits for the blob store
)
