package gang

import (
	"errors"
	"fmt"
)

// Quarantine is the record of a GPU that takes no gangs, stored under quarantine/<UUID>.
type Quarantine struct {
	Version int    `json:"v,omitempty"`
	UUID    string `json:"uuid"`
	// Since is when the quarantine started, in Unix milliseconds.
	Since int64 `json:"since_ms"`
	// Why is the human-readable reason. Gang and Attempt were running on the GPU when the quarantine started.
	Why     string `json:"why"`
	Gang    ID     `json:"gang,omitempty"`
	Attempt int    `json:"attempt,omitempty"`
	// Lane is set if the GPU is quarantined because this lane's processes are still on it. The quarantine ends when
	// they are gone.
	Lane LaneID `json:"lane,omitempty"`
	// Manual is set if an operator started the quarantine. A passed health check does not end such a quarantine.
	Manual bool `json:"manual,omitempty"`
	// Until is when the quarantine expires, in Unix milliseconds, and Tenant is the tenant of Gang. Both are set only
	// if the GPU is quarantined for computing wrong results.
	Until  int64  `json:"until_ms,omitempty"`
	Tenant string `json:"tenant,omitempty"`
	// ConfirmedBy is empty while one tenant's results are the only evidence.
	ConfirmedBy Confirmation `json:"confirmed_by,omitempty"`
}

// Confirmation is further evidence against a GPU that computed wrong results.
type Confirmation string

// The confirmations.
const (
	ConfirmedByCheck  Confirmation = "health_check"
	ConfirmedByTenant Confirmation = "other_tenant"
)

// Inferred reports whether the quarantine was started because a program computed wrong results.
func (q Quarantine) Inferred() bool { return q.Until != 0 }

// Unconfirmed reports whether one tenant's wrong results are the only evidence against the GPU.
func (q Quarantine) Unconfirmed() bool { return q.Inferred() && q.ConfirmedBy == "" }

// QuarantineKey returns the Consul key of a GPU's quarantine.
func QuarantineKey(uuid string) string { return "quarantine/" + uuid }

// DecodeQuarantine reads a quarantine's record.
func DecodeQuarantine(key string, value []byte) (*Quarantine, error) {
	q := new(Quarantine)
	return q, decode(key, value, q)
}

func (q *Quarantine) checkIntegrity(key string) error {
	if QuarantineKey(q.UUID) != key {
		return fmt.Errorf("record belongs to GPU %q", q.UUID)
	}
	return nil
}

// ErrNoQuarantine is wrapped if the requested GPU is not quarantined.
var ErrNoQuarantine = errors.New("GPU is not quarantined")
