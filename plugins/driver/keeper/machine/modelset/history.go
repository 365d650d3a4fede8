package modelset

import "slices"

// MaxHistory limits how many records a lane keeps about models that it no longer holds.
const MaxHistory = 64

// history holds what a lane has learned about models. The least recently updated record comes first.
type history []record

type record struct {
	key Key
	// bytes is the model's measured size. If a load exceeded its memory limit, it is the size that the load would
	// have needed. It is 0 if unknown.
	bytes int64
	// failures counts the model's consecutive failed background loads.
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
	*h = all[max(0, len(all)-MaxHistory):]
}

// typicalBytes returns the mean size of the models that fit in a budget, and at least 1.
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
