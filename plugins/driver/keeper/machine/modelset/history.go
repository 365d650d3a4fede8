package modelset

import "slices"

// MaxRemembered bounds what a lane remembers of models that it no longer holds.
const MaxRemembered = 64

// history is what a lane has learned about models. The one that changed longest ago comes first.
type history []record

type record struct {
	key Key
	// bytes is its measured size, or what a load that was too large would have needed; 0 if unknown.
	bytes int64
	// failures counts its background loads that have failed in a row.
	failures int
}

func (h history) get(key Key) record {
	if i := slices.IndexFunc(h, func(r record) bool { return r.key == key }); i >= 0 {
		return h[i]
	}
	return record{key: key}
}

func (h history) bytes(key Key) int64 { return h.get(key).bytes }

func (h *history) put(newest record) {
	all := slices.DeleteFunc(*h, func(r record) bool { return r.key == newest.key })
	all = append(all, newest)
	*h = all[max(0, len(all)-MaxRemembered):]
}

// typicalBytes is the mean size of the models that fit in a budget, and at least 1.
func (h history) typicalBytes(budget int64) int64 {
	var sum, n int64
	for _, r := range h {
		if r.bytes > 0 && r.bytes <= budget {
			sum += r.bytes
			n++
		}
	}
	return max(sum/max(n, 1), 1)
}
