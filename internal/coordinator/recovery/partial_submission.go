package recovery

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
	// Suffixes are the ID suffixes of all its gangs.
	Suffixes []string `json:"suffixes"`
}

func decodePartial(kv KV) (*partialSubmission, error) {
	p := new(partialSubmission)
	return p, gang.Decode(kv.Key, kv.Value, p, func(string) error { return nil })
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

// Markers returns the transactions that begin and commit a submission of the gangs with these ID suffixes.
func Markers(suffixes []string) (begin, commit gang.Batch) {
	key := partialPrefix + suffixes[0]
	marker := partialSubmission{gang.SchemaVersion, slices.Compact(suffixes)}
	return gang.Batch{{Key: key, Value: gang.Encode(marker)}}, gang.Batch{{Key: key}}
}
