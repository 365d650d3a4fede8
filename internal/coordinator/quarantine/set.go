// Package quarantine tracks the GPUs that are excluded from scheduling because
// they computed wrong results or have processes that cannot be killed.
package quarantine

import (
	"cmp"
	"slices"
	"strings"
	"time"

	"github.com/gangd/gangd/internal/coordinator/writeset"
	"github.com/gangd/gangd/internal/gang"
)

// Set holds the quarantined GPUs by UUID.
type Set struct {
	gpus *writeset.Table[gang.Quarantine]
}

// New returns an empty set.
func New(writes *writeset.Set) *Set {
	return &Set{writeset.NewTable[gang.Quarantine](writes, writeset.Quarantine, gang.QuarantineKey)}
}

// Restore loads stored quarantines.
func (s *Set) Restore(records []*gang.Quarantine) {
	for _, q := range records {
		s.gpus.Load(q.UUID, *q)
	}
}

// Add quarantines a GPU. If it already is, Add keeps the first cause and returns false.
func (s *Set) Add(uuid string, cause gang.Quarantine, now time.Time) bool {
	if _, ok := s.gpus.Get(uuid); ok {
		return false
	}
	cause.Version, cause.UUID, cause.Since = gang.SchemaVersion, uuid, gang.Millis(now)
	s.gpus.Put(uuid, cause)
	return true
}

// Reason returns why a GPU is quarantined, and whether it is.
func (s *Set) Reason(uuid string) (string, bool) {
	q, ok := s.gpus.Get(uuid)
	return q.Why, ok
}

// Release ends the quarantines that match and returns the UUIDs of their GPUs.
func (s *Set) Release(match func(gang.Quarantine) bool) []string { return s.gpus.DeleteFunc(match) }

// Find looks up a quarantine by UUID or unique UUID prefix. The error is
// gang.ErrNoQuarantine, or a gang.RefusedError for an ambiguous prefix.
func (s *Set) Find(prefix string) (gang.Quarantine, error) {
	if q, ok := s.gpus.Get(prefix); ok {
		return q, nil
	}
	var found []gang.Quarantine
	for uuid, q := range s.gpus.All() {
		if prefix != "" && strings.HasPrefix(uuid, prefix) {
			found = append(found, q)
		}
	}
	switch len(found) {
	case 0:
		return gang.Quarantine{}, gang.ErrNoQuarantine
	case 1:
		return found[0], nil
	}
	return gang.Quarantine{}, gang.RefuseField("gpu", "prefix %q matches %d quarantined GPUs", prefix, len(found))
}

// List returns the quarantines, newest first.
func (s *Set) List() []gang.Quarantine {
	var out []gang.Quarantine
	for _, q := range s.gpus.All() {
		out = append(out, q)
	}
	slices.SortStableFunc(out, func(a, b gang.Quarantine) int { return cmp.Compare(b.Since, a.Since) })
	return out
}
