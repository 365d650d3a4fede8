package recovery

import (
	"slices"
	"strings"

	"github.com/gangd/gangd/internal/gang"
)

const partialPrefix = "submitting/"

// partialSubmission is a marker that is stored while a submission takes several transactions. Deleting the marker
// commits the submission. A new leader that finds a marker deletes the submission's gangs instead.
type partialSubmission struct {
	Version int `json:"v"`
	// Suffixes are the ID suffixes of all gangs of the submission.
	Suffixes []string `json:"suffixes"`
}

func decodePartial(kv KV) (*partialSubmission, error) {
	p := new(partialSubmission)
	return p, gang.Decode(kv.Key, kv.Value, p, func(string) error { return nil })
}

// rollBack returns the records that do not belong to a partial submission, and the deletions of those that do. The
// markers are deleted last, so that the next leader repeats an interrupted rollback.
func rollBack(kvs []KV) (kept []KV, deletes []gang.Change) {
	partial := make(map[string]bool)
	var markers []gang.Change
	for _, kv := range kvs {
		if !strings.HasPrefix(kv.Key, partialPrefix) {
			continue
		}
		if marker, err := decode(kv); err == nil { // Reconcile reports a corrupt marker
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
