package state

// scope determines how long a memoized value is valid. Invalidating a scope also invalidates the scopes after it.
type scope int

// A memoized value is valid until the next:
//   - UntilNodes: change of nodes, node sets or configuration
//   - UntilEvent: event, or advance of the clock
//   - UntilAllocation: start or stop
//   - UntilReservation: change of the calendar's reservations
const (
	UntilNodes scope = iota
	UntilEvent
	UntilAllocation
	UntilReservation
	numScopes
)

// cache holds everything that the engine keeps only to save time: memoized values, and bounds that rule out searches.
// If Off is set, values are recomputed and the bounds rule out nothing. The cache never changes a decision, and
// snapshots omit it. Each stage declares its own memoized values with NewMemo or NewMemoMap.
type cache struct {
	Off bool
	// invalidations counts how often each scope was invalidated.
	invalidations [numScopes]uint64
	slots         []memoSlot
}

type memoSlot struct {
	value any
	// generation is the scope's invalidation count when the value was computed, plus one. It is 0 for a value that
	// was never computed.
	generation uint64
}

// Invalidate marks the values of a scope, and of the scopes after it, as stale.
func (c *cache) Invalidate(s scope) {
	for ; s < numScopes; s++ {
		c.invalidations[s]++
	}
}

// declaredMemos is the number of memos. It is constant once all packages are initialized.
var declaredMemos int

// memo is the key of one value in every engine's cache.
type memo[T any] struct {
	slot  int
	scope scope
}

// NewMemo declares a memoized value. It must be called only to initialize a package-level variable.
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
	current := c.invalidations[m.scope] + 1
	stale = slot.generation != current || c.Off
	slot.generation = current
	return slot.value.(*T), stale
}

// memoMap is the key of one map of values in every engine's cache.
type memoMap[K comparable, V any] struct{ values memo[map[K]V] }

// maxMemoized limits the entries of a memoMap beyond one per queued shape. Without it, a map could grow forever on a
// cluster whose nodes never change.
const maxMemoized = 4096

// NewMemoMap declares a memoized map. It must be called only to initialize a package-level variable.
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
