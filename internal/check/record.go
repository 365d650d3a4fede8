package check

import (
	"encoding/json"
	"fmt"

	"github.com/gangd/gangd/internal/gang"
)

// RecordPrefix starts the key of every Record.
const RecordPrefix = "checks/"

// GPUKey returns the key of a GPU's record.
func GPUKey(uuid string) string { return RecordPrefix + "gpus/" + uuid }

// NodeKey returns the key of a node's record.
func NodeKey(id string) string { return RecordPrefix + "nodes/" + id }

// Record is the stored state of either a GPU that awaits a required check, or a node that has joined. Exactly one of
// GPU and Node is set.
type Record struct {
	Version int `json:"v"`

	GPU     string  `json:"gpu,omitempty"`
	Trigger Trigger `json:"trigger,omitempty"`
	// Since and RetryAt are in Unix milliseconds.
	Since   int64 `json:"since_ms,omitempty"`
	RetryAt int64 `json:"retry_at_ms,omitempty"`
	// Until is set if the check follows a quarantine that gangd inferred from a gang's wrong results. The GPU returns
	// to service at that time, even if it has not been checked.
	Until int64 `json:"until_ms,omitempty"`
	// Failure is the reason why the last check did not pass.
	Failure string `json:"failure,omitempty"`
	// Deferred is true while the circuit breaker keeps the GPU in service despite that failure.
	Deferred bool `json:"deferred,omitempty"`

	Node string `json:"node,omitempty"`
	// Known are the UUIDs of the node's GPUs that no longer count as new.
	Known []string `json:"known,omitempty"`
}

// DecodeRecord reads a stored record.
func DecodeRecord(key string, value []byte) (*Record, error) {
	r := new(Record)
	if err := json.Unmarshal(value, r); err != nil {
		return nil, fmt.Errorf("decode %s: %w", key, err)
	}
	switch {
	case r.Version > gang.SchemaVersion:
		return nil, fmt.Errorf("decode %s: %w", key, gang.ErrNewerSchema)
	case r.GPU != "" && r.Node == "" && key == GPUKey(r.GPU), r.GPU == "" && r.Node != "" && key == NodeKey(r.Node):
		return r, nil
	}
	return nil, fmt.Errorf("decode %s: the record belongs to another GPU or node", key)
}
