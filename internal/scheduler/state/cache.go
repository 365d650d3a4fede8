package state

// scope says how long a memoized value holds. The end of a scope also ends those after it.
type scope int

// A value holds until the next change of nodes, node sets or rules; event or passing of time; start or stop;
// or change of the calendar's reservations.
const (
	UntilNodes scope = iota
	UntilEvent
	UntilAllocation
	UntilReservation
	scopes
)

// cache holds everything that the engine keeps only to save time: memoized values, and bounds that rule out
// searches. When it is off, values are recomputed and the bounds rule out nothing. The decisions are the same,
// and no snapshot includes it. Each stage declares its own memos.
type cache struct {
	Off bool
	// ended counts how often each scope has ended.
	ended [scopes]uint64
	slots []memoSlot
}

type memoSlot struct {
	value any
	// validFor is one more than the count of its scope's ends when it was computed.
	validFor uint64
}

// Invalidate ends a scope.
func (c *cache) Invalidate(s scope) {
	for ; s < scopes; s++ {
		c.ended[s]++
	}
}

// declaredMemos is fixed once all packages are initialized.
var declaredMemos int

// memo names one value in every engine's cache.
type memo[T any] struct {
	slot  int
	scope scope
}

// NewMemo must be called only to initialize a package-level variable.
func NewMemo[T any](s scope) memo[T] {
	declaredMemos++
	return memo[T]{slot: declaredMemos - 1, scope: s}
}

// Of returns the value. If it is stale, the caller must recompute it, and may reuse its memory.
func (m memo[T]) Of(e *Engine) (value *T, stale bool) {
	c := &e.Cache
	if c.slots == nil {
		c.slots = make([]memoSlot, declaredMemos)
	}
	slot := &c.slots[m.slot]
	if slot.value == nil {
		slot.value = new(T)
	}
	current := c.ended[m.scope] + 1
	stale = slot.validFor != current || c.Off
	slot.validFor = current
	return slot.value.(*T), stale
}

// memoMap names one map of values in every engine's cache.
type memoMap[K comparable, V any] struct{ values memo[map[K]V] }

// maxMemoized limits a map on a cluster whose nodes never change, beyond one value for each queued shape.
const maxMemoized = 4096

// NewMemoMap must be called only to initialize a package-level variable.
func NewMemoMap[K comparable, V any](s scope) memoMap[K, V] {
	return memoMap[K, V]{NewMemo[map[K]V](s)}
}

// Get returns a key's value, and computes it if necessary.
func (m memoMap[K, V]) Get(e *Engine, key K, compute func() V) V {
	values, stale := m.values.Of(e)
	if *values == nil {
		*values = make(map[K]V)
	}
	if stale || len(*values) > maxMemoized+len(e.Shapes.ByKey) {
		clear(*values)
	}
	v, known := (*values)[key]
	if !known {
		v = compute()
		(*values)[key] = v
	}
	return v
}
