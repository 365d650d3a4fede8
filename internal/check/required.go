package check

import (
	"encoding/json"
	"time"

	"github.com/gangd/gangd/internal/gang"
)

// Template is the ID of the Nomad job in jobspecs/check.
const Template = "gangd-check"

const (
	// MaxRun limits the run time of a check gang. It exceeds the sum of the program's own timeouts, whose errors
	// identify the cause.
	MaxRun = 10 * time.Minute
	// Estimate is the expected run time of the longest test, on healthy GPUs.
	Estimate = time.Minute
)

// Required returns a gang that tests the given number of GPUs on one node. The caller sets its tenant, tier and node.
//
// The gang succeeds if every GPU computes correctly, their all-reduce is correct, and its result is stored in the
// blob store. Otherwise it fails without a retry, and its reason names the test and the GPUs. It does not check
// speed.
//
// The gang also saves a checkpoint. A runner is not told whether its checkpoint was stored, so the caller must check
// the record's CheckpointError.
func Required(template string, gpus int) gang.Spec {
	return gang.Spec{
		Name: "check-required", Template: template, GPUs: gpus, GPUsPerNode: gpus,
		Estimate: Estimate, MaxRun: MaxRun, Reuse: gang.ReuseNever,
		Checkpoint: &gang.Checkpoint{Retain: new(time.Duration)},
		Params:     json.RawMessage(`{"test":"required"}`),
	}
}
