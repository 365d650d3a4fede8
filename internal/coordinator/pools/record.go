package pools

import (
	"fmt"

	"github.com/gangd/gangd/internal/fleet/capacity"
	"github.com/gangd/gangd/internal/gang"
)

// Prefix is the Consul prefix of the records. Agents of releases without pools never read it.
const Prefix = "pools/"

// Record is the stored state of one pool.
type Record struct {
	Version int    `json:"v"`
	Name    string `json:"name"`
	capacity.PoolState
}

func keyOf(pool string) string { return Prefix + pool }

// Decode reads and validates a stored record.
func Decode(key string, value []byte) (*Record, error) {
	r := new(Record)
	return r, gang.Decode(key, value, r, func(key string) error {
		if key != keyOf(r.Name) {
			return fmt.Errorf("record belongs to pool %q", r.Name)
		}
		return r.Validate()
	})
}
