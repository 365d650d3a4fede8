package registry

import (
	"maps"
	"slices"
	"sync"

	"github.com/gangd/gangd/internal/fleet/weights"
)

// pieceHolds keeps garbage collection from deleting the pieces that running imports and pushes from runs rely on.
type pieceHolds struct {
	// deleting is held exclusively during a deletion, and shared while pieces are stored.
	deleting sync.RWMutex

	mu   sync.Mutex
	keys map[string][]any // maps a piece's blob key to the jobs that hold it
}

// add calls store, and holds the pieces whose hashes it returns. Nothing is deleted while store runs.
func (h *pieceHolds) add(job any, store func() []string) {
	h.deleting.RLock()
	defer h.deleting.RUnlock()
	sums := store()
	h.mu.Lock()
	defer h.mu.Unlock()
	for _, sum := range sums {
		key := weights.PieceKey(sum)
		h.keys[key] = append(h.keys[key], job)
	}
}

func (h *pieceHolds) release(job any) {
	h.mu.Lock()
	defer h.mu.Unlock()
	maps.DeleteFunc(h.keys, func(key string, jobs []any) bool {
		h.keys[key] = slices.DeleteFunc(jobs, func(j any) bool { return j == job })
		return len(h.keys[key]) == 0
	})
}

// withUnheld calls remove with the keys that are not held. No hold is added while it runs.
func (h *pieceHolds) withUnheld(keys []string, remove func([]string) error) error {
	h.deleting.Lock()
	defer h.deleting.Unlock()
	h.mu.Lock()
	keys = slices.DeleteFunc(slices.Clone(keys), func(key string) bool { return len(h.keys[key]) > 0 })
	h.mu.Unlock()
	return remove(keys)
}
