package gang

// Change is one write to the durable state.
type Change struct {
	// Key is relative to gangd's prefix in Consul.
	Key string
	// Value is nil to delete the key.
	Value []byte
	// Create makes the write fail if the key exists.
	Create bool
}

// Batch is a set of up to MaxBatch changes that are written atomically.
type Batch []Change

// MaxBatchBytes limits the total size of a batch's values. Consul accepts about 512 KiB in a transaction, and the
// values are sent as base64.
const MaxBatchBytes = 200 << 10

// MaxBatch limits the changes in a batch. Consul accepts 128 operations in a transaction, and some are needed to
// check the leader's term.
const MaxBatch = 100
