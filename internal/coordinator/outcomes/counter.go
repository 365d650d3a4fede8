// Package outcomes counts how the gangs of a model end while the model has a rollout. The video service counts videos.
package outcomes

import (
	"errors"
	"maps"
	"strings"

	"github.com/gangd/gangd/internal/coordinator/writeset"
	"github.com/gangd/gangd/internal/fleet/catalog"
	"github.com/gangd/gangd/internal/gang"
)

// Prefix is the Consul prefix of the records. Agents of releases without these records never read it.
const Prefix = "rollout-gangs/"

// Record holds the counts of one rollout.
type Record struct {
	Version int    `json:"v"`
	Model   string `json:"model"`
	// Started is the rollout's catalog.Rollout.Started.
	Started int64 `json:"started_ms"`
	// Results is keyed by digest, and always has the current version and the candidate. Copies of a record share the
	// map, so it is replaced and never changed.
	Results map[string]catalog.Results `json:"results"`
}

func keyOf(model string) string { return Prefix + strings.ReplaceAll(model, "/", "~") }

// Decode reads and validates a stored record.
func Decode(key string, value []byte) (*Record, error) {
	r := new(Record)
	return r, gang.Decode(key, value, r, r.validate)
}

func (r *Record) validate(key string) error {
	if key != keyOf(r.Model) {
		return errors.New("model does not match the key")
	}
	return nil
}

// describes reports whether the record belongs to the model's rollout.
func (r *Record) describes(m catalog.Model) bool {
	_, hasCurrent := r.Results[m.Current]
	_, hasCandidate := r.Results[m.Rollout.Digest]
	return r.Started == m.Rollout.Started && hasCurrent && hasCandidate
}

// Counter has one record for each rollout. A count is stored in the same step as the end of its gang, so a failover
// never repeats it. A record also says what to count, so a new leader need not wait for the registry.
type Counter struct {
	records *writeset.Table[Record] // keyed by the model's name
}

// New returns a counter without rollouts.
func New(writes *writeset.Set) *Counter {
	return &Counter{records: writeset.NewTable[Record](writes, writeset.Outcome, keyOf)}
}

// Restore loads the previous term's records.
func (c *Counter) Restore(records []*Record) {
	for _, r := range records {
		c.records.Load(r.Model, *r)
	}
}

// Declare starts to count for the models' new rollouts, and deletes the counts of those that have ended.
func (c *Counter) Declare(models []catalog.Model) {
	active := make(map[string]bool)
	for _, m := range models {
		if !m.Rollout.Active() {
			continue
		}
		active[m.Name] = true
		if r, found := c.records.Get(m.Name); found && r.describes(m) {
			continue
		}
		empty := map[string]catalog.Results{m.Current: {}, m.Rollout.Digest: {}}
		c.records.Put(m.Name, Record{Version: gang.SchemaVersion, Model: m.Name, Started: m.Rollout.Started, Results: empty})
	}
	c.records.DeleteFunc(func(r Record) bool { return !active[r.Model] })
}

// Count adds a gang that has just ended, if it is a user's gang that was accepted during a rollout of its model.
func (c *Counter) Count(e Ending) {
	if e.Spec.Video != "" || e.Spec.Warmup || len(e.Spec.Checks) > 0 || e.Record.State == gang.Cancelled {
		return
	}
	for _, pin := range e.Spec.Pins {
		r, _ := c.records.Get(pin.Name)
		before, compared := r.Results[pin.Digest]
		if !compared || e.Record.Accepted < r.Started {
			continue
		}
		r.Results = maps.Clone(r.Results)
		r.Results[pin.Digest] = before.Plus(e.results())
		c.records.Put(pin.Name, r)
	}
}

// Results returns the counts of a rollout by digest, which the caller must not change. It returns nil if the rollout
// has not been declared.
func (c *Counter) Results(model string, started int64) map[string]catalog.Results {
	r, _ := c.records.Get(model)
	if r.Started != started {
		return nil
	}
	return r.Results
}
