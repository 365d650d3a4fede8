package machine

import "slices"

// maxRememberedModels bounds what a lane remembers of models that it no longer holds.
const maxRememberedModels = 64

// modelHistory is what a lane has learned about models. The one that changed longest ago comes first.
type modelHistory []modelRecord

type modelRecord struct {
	key modelKey
	// bytes is its measured size, or what a load that was too large would have needed; 0 if unknown.
	bytes int64
	// failures counts its background loads that have failed in a row.
	failures int
}

func (h modelHistory) get(key modelKey) modelRecord {
	if i := slices.IndexFunc(h, func(r modelRecord) bool { return r.key == key }); i >= 0 {
		return h[i]
	}
	return modelRecord{key: key}
}

func (h modelHistory) bytes(key modelKey) int64 { return h.get(key).bytes }

func (h *modelHistory) put(record modelRecord) {
	all := append(slices.DeleteFunc(*h, func(r modelRecord) bool { return r.key == record.key }), record)
	*h = all[max(0, len(all)-maxRememberedModels):]
}

// typicalBytes is the mean size of the models that fit in a budget, and at least 1.
func (h modelHistory) typicalBytes(budget int64) int64 {
	var sum, n int64
	for _, r := range h {
		if r.bytes > 0 && r.bytes <= budget {
			sum, n = sum+r.bytes, n+1
		}
	}
	return max(sum/max(n, 1), 1)
}
