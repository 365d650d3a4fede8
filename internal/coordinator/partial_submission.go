package coordinator

import (
	"slices"
	"strings"

	"github.com/gangd/gangd/internal/gang"
)

const partialPrefix = "submitting/"

// partialSubmission is stored while a submission takes several transactions. Deleting it
// commits the submission; a new leader that finds it deletes the gangs instead.
type partialSubmission struct {
	Version int `json:"v"`
	// Suffixes are those of the IDs of all its gangs.
	Suffixes []string `json:"suffixes"`
}

func decodePartial(kv KV) (*partialSubmission, error) {
	p := new(partialSubmission)
	return p, gang.Decode(kv.Key, kv.Value, p, func(string) error { return nil })
}

// create stores new gangs, all or none.
func (e *env) create(gangs []*entry) {
	e.cut()
	first := len(e.out.Batches)
	for _, g := range gangs {
		e.touch(g)
	}
	e.cut()
	if len(e.out.Batches) <= first+1 {
		return
	}
	var suffixes []string
	for _, g := range gangs {
		suffixes = append(suffixes, g.rec.ID.Suffix())
	}
	key, marker := partialPrefix+suffixes[0], partialSubmission{gang.SchemaVersion, slices.Compact(suffixes)}
	e.out.Batches = slices.Insert(e.out.Batches, first, gang.Batch{{Key: key, Value: gang.Encode(marker)}})
	e.out.Batches = append(e.out.Batches, gang.Batch{{Key: key}})
}

// rollBack separates the records of partial submissions from the others. The markers are
// deleted last, so that an interrupted rollback is repeated.
func rollBack(kvs []KV) (kept []KV, deletes []gang.Change) {
	partial := make(map[string]bool)
	var markers []gang.Change
	for _, kv := range kvs {
		if !strings.HasPrefix(kv.Key, partialPrefix) {
			continue
		}
		if marker, err := decode(kv); err == nil { // Reconcile reports a corrupt one
			markers = append(markers, gang.Change{Key: kv.Key})
			for _, suffix := range marker.(*partialSubmission).Suffixes {
				partial[suffix] = true
			}
		}
	}
	if markers == nil {
		return kvs, nil
	}
	for _, kv := range kvs {
		if kind, id, _ := strings.Cut(kv.Key, "/"); (kind == "gangs" || kind == "specs") && partial[gang.ID(id).Suffix()] {
			deletes = append(deletes, gang.Change{Key: kv.Key})
		} else {
			kept = append(kept, kv)
		}
	}
	return kept, append(deletes, markers...)
}
