package consul

import (
	"encoding/json"
	"errors"
	"fmt"
	"slices"
	"strconv"

	"github.com/hashicorp/consul/api"

	"github.com/gangd/gangd/internal/gang"
)

// These are the limits of a transaction. Consul accepts 128 operations and, by default, 512 KiB of JSON, in which
// base64 makes values a third longer. A batch has at most gang.MaxBatch changes, and several batches may be combined
// up to these limits.
const (
	maxOps              = 128
	maxTransactionBytes = 256 << 10
	// guardOps is the number of fixed operations that precede the changes. They check the session and the epoch,
	// advance the log's head, and write the log entry.
	guardOps = 4
	// opBytes is the overhead of one operation, in addition to its key and value.
	opBytes = 100
	// logSlots is how many transactions the change log retains.
	logSlots = 4096
)

// These are the positions of the guard operations in a transaction.
const (
	guardSession = iota
	guardEpoch
	guardHead
)

// logHead is the stored form of the change log's head. It identifies the newest transaction.
type logHead struct {
	N     uint64     `json:"n"`
	Fence gang.Fence `json:"fence"`
}

// logEntry is the stored form of one entry of the change log. It lists the keys that a transaction changed.
type logEntry struct {
	logHead
	Keys []string `json:"keys"`
}

// slotKey returns the key of the log entry for transaction n.
func slotKey(n uint64) string { return fmt.Sprintf("%s%d", logPrefix, n%logSlots) }

// Chain builds a term's transactions and interprets Consul's responses. It does no I/O. It holds the term's session
// and its position in the change log, and each transaction succeeds only if the log's head is where the previous one
// left it.
type Chain struct {
	prefix, session string
	fence           gang.Fence
	sealKey         gang.SealKey
	epochIndex      uint64
	headIndex       uint64 // ModifyIndex of log/head
	sequence        uint64 // the newest transaction's number
}

// Lock returns the transaction that acquires the lock for a session, and reads the epoch, the log's head and the seal key.
func Lock(prefix, session string, id Identity) (api.TxnOps, error) {
	value, err := json.Marshal(id)
	if err != nil {
		return nil, fmt.Errorf("encode the agent's identity: %w", err)
	}
	return api.TxnOps{
		{KV: &api.KVTxnOp{Verb: api.KVGet, Key: prefix + epochKey}},
		{KV: &api.KVTxnOp{Verb: api.KVLock, Key: prefix + leaderKey, Value: value, Session: session}},
		{KV: &api.KVTxnOp{Verb: api.KVGetOrEmpty, Key: prefix + headKey}},
		{KV: &api.KVTxnOp{Verb: api.KVGetOrEmpty, Key: prefix + sealKey}},
	}, nil
}

// NewChain creates a chain from the response to a successful Lock transaction.
func NewChain(prefix, session string, response *api.TxnResponse) (*Chain, error) {
	if len(response.Results) != 4 {
		return nil, fmt.Errorf("acquire the leader lock: the response has %d results, expected 4", len(response.Results))
	}
	epoch := response.Results[0].KV
	lock := response.Results[1].KV
	head := response.Results[2].KV
	seal := response.Results[3].KV
	n, err := strconv.ParseUint(string(epoch.Value), 10, 64)
	if err != nil {
		return nil, fmt.Errorf("%s is not a number: %q: set it to a value above the last epoch", epoch.Key, epoch.Value)
	}
	var last logHead
	if len(head.Value) > 0 {
		if err := json.Unmarshal(head.Value, &last); err != nil {
			return nil, fmt.Errorf("read %s: %w", head.Key, err)
		}
	}
	return &Chain{
		prefix: prefix, session: session, fence: gang.Fence{Epoch: n, Index: lock.ModifyIndex}, sealKey: gang.SealKey(seal.Value),
		epochIndex: epoch.ModifyIndex, headIndex: head.ModifyIndex, sequence: last.N,
	}, nil
}

// Fence returns the fencing token that every write and command of the term carries.
func (c *Chain) Fence() gang.Fence { return c.fence }

// SealKey returns the key with which terms are sealed. It is empty if the key was deleted from Consul.
func (c *Chain) SealKey() gang.SealKey { return c.sealKey }

// Packet holds the changes of one transaction. They come from batches[first:End], where batches and first are the
// arguments of Pack.
//
// A key that several batches write appears only once, with its last value. Otherwise a gang that is placed
// immediately would be written as queued, and again as launching.
type Packet struct {
	Changes []gang.Change
	End     int
}

// add appends changes. latest maps each key to the index of its latest change.
func (p *Packet) add(changes []gang.Change, latest map[string]int) {
	for _, next := range changes {
		i, found := latest[next.Key]
		if found && p.Changes[i].Value != nil && next.Value != nil && !next.Create {
			p.Changes[i].Value = next.Value // the earlier change's Create flag is kept
			continue
		}
		latest[next.Key] = len(p.Changes)
		p.Changes = append(p.Changes, next)
	}
}

// Pack combines as many batches, starting at first, as fit in one transaction. It fails if the first of them does not
// fit by itself.
func Pack(batches []gang.Batch, first int) (Packet, error) {
	p := Packet{End: first}
	size := guardOps * opBytes
	latest := make(map[string]int, len(batches)-first)
	for i := first; i < len(batches); i++ {
		bytes, err := batchBytes(batches[i])
		if err != nil && i == first {
			return Packet{}, fmt.Errorf("commit batch %d: %w", i, err)
		}
		if i > first && (err != nil || len(p.Changes)+len(batches[i]) > maxOps-guardOps || size+bytes > maxTransactionBytes) {
			break
		}
		size += bytes
		p.add(batches[i], latest)
		p.End = i + 1
	}
	return p, nil
}

// batchBytes returns the size of a batch in a transaction. Each key counts twice, because the log entry repeats it.
func batchBytes(b gang.Batch) (int, error) {
	if len(b) > gang.MaxBatch {
		return 0, fmt.Errorf("%d changes exceed the transaction limit of %d", len(b), gang.MaxBatch)
	}
	size := 0
	for _, change := range b {
		if change.Key == "" {
			return 0, errors.New("a change has no key")
		}
		size += opBytes + 2*len(change.Key) + len(change.Value)
	}
	if size > maxTransactionBytes-guardOps*opBytes {
		return 0, fmt.Errorf("%d changes, starting with %s, total %d bytes; the transaction limit is %d: keep large values in the blob store",
			len(b), b[0].Key, size, maxTransactionBytes)
	}
	return size, nil
}

// LeadershipCheck returns a read-only transaction that Consul rejects if the term is over.
func (c *Chain) LeadershipCheck() api.TxnOps {
	return api.TxnOps{
		guardSession: {KV: &api.KVTxnOp{Verb: api.KVCheckSession, Key: c.prefix + leaderKey, Session: c.session}},
		guardEpoch:   {KV: &api.KVTxnOp{Verb: api.KVCheckIndex, Key: c.prefix + epochKey, Index: c.epochIndex}},
	}
}

// Operations returns the transaction that commits changes. Consul rejects it if the term is over.
func (c *Chain) Operations(changes []gang.Change) (api.TxnOps, error) {
	entry := logEntry{logHead: logHead{N: c.sequence + 1, Fence: c.fence}}
	for _, change := range changes {
		entry.Keys = append(entry.Keys, change.Key)
	}
	head, err := json.Marshal(entry.logHead)
	if err != nil {
		return nil, fmt.Errorf("encode the log's head: %w", err)
	}
	slot, err := json.Marshal(entry)
	if err != nil {
		return nil, fmt.Errorf("encode the log: %w", err)
	}
	ops := make(api.TxnOps, 0, guardOps+len(changes))
	ops = append(ops, c.LeadershipCheck()...)
	ops = append(ops,
		&api.TxnOp{KV: &api.KVTxnOp{Verb: api.KVCAS, Key: c.prefix + headKey, Value: head, Index: c.headIndex}},
		&api.TxnOp{KV: &api.KVTxnOp{Verb: api.KVSet, Key: c.prefix + slotKey(entry.N), Value: slot}},
	)
	for _, change := range changes {
		op := &api.KVTxnOp{Verb: api.KVSet, Key: c.prefix + change.Key, Value: change.Value}
		switch {
		case change.Value == nil:
			op.Verb = api.KVDelete
		case change.Create:
			op.Verb = api.KVCAS // index 0 means that the key must not exist
		}
		ops = append(ops, &api.TxnOp{KV: op})
	}
	return ops, nil
}

// Advance records the log's new head after a successful transaction.
func (c *Chain) Advance(response *api.TxnResponse) error {
	head := c.prefix + headKey
	for _, result := range response.Results {
		if result.KV != nil && result.KV.Key == head {
			c.sequence++
			c.headIndex = result.KV.ModifyIndex
			return nil
		}
	}
	return fmt.Errorf("commit: the response has no result for %s", head)
}

// Applied reports whether a transaction whose response was lost took effect, judging by the log's head. If so, it
// advances the chain.
func (c *Chain) Applied(head *api.KVPair) (bool, error) {
	var at logHead
	if head != nil {
		if err := json.Unmarshal(head.Value, &at); err != nil {
			return false, fmt.Errorf("read %s: %w", head.Key, err)
		}
	}
	if (at != logHead{N: c.sequence + 1, Fence: c.fence}) {
		return false, nil
	}
	c.sequence = at.N
	c.headIndex = head.ModifyIndex
	return true, nil
}

// Diverged reports whether the epoch or the log's head differs from what this term last wrote. No one else may write
// them, so a difference is treated as a restore of Consul from a snapshot. Pass nil for a missing key. No transaction
// of the term may be in flight.
func (c *Chain) Diverged(epoch, head *api.KVPair) bool {
	modifyIndex := func(pair *api.KVPair) uint64 {
		if pair == nil {
			return 0
		}
		return pair.ModifyIndex
	}
	return modifyIndex(epoch) != c.epochIndex || modifyIndex(head) != c.headIndex
}

// Deposed reports whether a transaction was refused because the term is over.
func Deposed(refusals api.TxnErrors) bool {
	return failedAt(refusals, guardSession) || failedAt(refusals, guardEpoch) || failedAt(refusals, guardHead)
}

// HeadMoved reports whether a transaction was rejected because the log's head has moved. If the transaction is a
// retry, its own earlier attempt may have moved the head.
func HeadMoved(refusals api.TxnErrors) bool { return failedAt(refusals, guardHead) }

func failedAt(refusals api.TxnErrors, op int) bool {
	return slices.ContainsFunc(refusals, func(refusal *api.TxnError) bool { return refusal.OpIndex == op })
}
