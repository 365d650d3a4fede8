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

// Limits of a transaction. Consul takes 128 operations and, by default,
// 512 KiB of JSON, in which values are a third longer. A batch has up to gang.MaxBatch; where several
// go together they may fill it.
const (
	maxOps              = 128
	maxTransactionBytes = 256 << 10
	// guards are the operations that are no change: they check the session and
	// the epoch, advance the log's head, and write the log.
	guards = 4
	// opBytes is what an operation takes beside its key and value.
	opBytes = 100
	// logSlots is how many transactions the log remembers.
	logSlots = 4096
)

// Indexes of the guards.
const (
	guardSession = iota
	guardEpoch
	guardHead
)

// logHead and logEntry are how the log lies in Consul.
type logHead struct {
	N     uint64     `json:"n"`
	Fence gang.Fence `json:"fence"`
}

type logEntry struct {
	logHead
	Keys []string `json:"keys"`
}

// slotKey is where the log tells of transaction n.
func slotKey(n uint64) string { return fmt.Sprintf("%s%d", logPrefix, n%logSlots) }

// Chain is what a term knows of its place in Consul: it builds transactions, each of
// which finds what the one before left, and reads what Consul answers. It does no I/O.
type Chain struct {
	prefix, session string
	fence           gang.Fence
	sealKey         gang.SealKey
	epochIndex      uint64
	headIndex       uint64 // ModifyIndex of log/head
	sequence        uint64 // the newest transaction's number
}

// Lock is the transaction that takes the lock for a session, and reads the epoch,
// where the log stands, and what the term is sealed with.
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

// NewChain reads the answer to Lock, which has taken the lock.
func NewChain(prefix, session string, answer *api.TxnResponse) (*Chain, error) {
	if len(answer.Results) != 4 {
		return nil, fmt.Errorf("acquire the leader lock: the response has %d results, expected 4", len(answer.Results))
	}
	epoch := answer.Results[0].KV
	lock := answer.Results[1].KV
	head := answer.Results[2].KV
	seal := answer.Results[3].KV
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

// Fence is what every write and order of the term carries.
func (c *Chain) Fence() gang.Fence { return c.fence }

// SealKey is what terms are sealed with; it is empty where somebody has removed it.
func (c *Chain) SealKey() gang.SealKey { return c.sealKey }

// Packet is the changes of one transaction: those of batches[first:end]. A key that is written several
// times is written once, with its last value: the record of a gang that finds room at once would be
// written as queued, and again as launching.
type Packet struct {
	Changes []gang.Change
	End     int
}

// add appends changes. at tells where the newest one of each key is.
func (p *Packet) add(changes []gang.Change, at map[string]int) {
	for _, next := range changes {
		i, is := at[next.Key]
		if is && p.Changes[i].Value != nil && next.Value != nil && !next.Create {
			p.Changes[i].Value = next.Value // and if it was to be created, it still is
			continue
		}
		at[next.Key] = len(p.Changes)
		p.Changes = append(p.Changes, next)
	}
}

// Pack puts together as many batches, from first on, as one transaction takes. It fails
// where the first of them is too large for any.
func Pack(batches []gang.Batch, first int) (Packet, error) {
	p := Packet{End: first}
	size := guards * opBytes
	at := make(map[string]int, len(batches)-first)
	for i := first; i < len(batches); i++ {
		bytes, err := batchBytes(batches[i])
		if err != nil && i == first {
			return Packet{}, fmt.Errorf("commit batch %d: %w", i, err)
		}
		if i > first && (err != nil || len(p.Changes)+len(batches[i]) > maxOps-guards || size+bytes > maxTransactionBytes) {
			break
		}
		size += bytes
		p.add(batches[i], at)
		p.End = i + 1
	}
	return p, nil
}

// batchBytes is what a batch takes in a transaction, where each key lies in
// the log too.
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
	if size > maxTransactionBytes-guards*opBytes {
		return 0, fmt.Errorf("%d changes, starting with %s, total %d bytes; the transaction limit is %d: keep large values in the blob store",
			len(b), b[0].Key, size, maxTransactionBytes)
	}
	return size, nil
}

// Leads is the transaction that is refused if the term is over, and changes nothing.
func (c *Chain) Leads() api.TxnOps {
	return api.TxnOps{
		guardSession: {KV: &api.KVTxnOp{Verb: api.KVCheckSession, Key: c.prefix + leaderKey, Session: c.session}},
		guardEpoch:   {KV: &api.KVTxnOp{Verb: api.KVCheckIndex, Key: c.prefix + epochKey, Index: c.epochIndex}},
	}
}

// Operations is the transaction that makes changes durable, if the term is not over.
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
	ops := make(api.TxnOps, 0, guards+len(changes))
	ops = append(ops, c.Leads()...)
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
			op.Verb = api.KVCAS // of index 0: only if there is none
		}
		ops = append(ops, &api.TxnOp{KV: op})
	}
	return ops, nil
}

// Advance notes where the log's head is after a transaction that took effect.
func (c *Chain) Advance(answer *api.TxnResponse) error {
	head := c.prefix + headKey
	for _, result := range answer.Results {
		if result.KV != nil && result.KV.Key == head {
			c.sequence = c.sequence + 1
			c.headIndex = result.KV.ModifyIndex
			return nil
		}
	}
	return fmt.Errorf("commit: the response has no result for %s", head)
}

// Took reports whether a transaction to which there was no answer took effect, as the
// log's head shows, and notes it then.
func (c *Chain) Took(head *api.KVPair) (bool, error) {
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

// Outlived reports whether the epoch or the log's head are not as the term left them, though
// nobody else may write: Consul was restored from a snapshot, or is to be taken for that. A
// pair that is not there is nil. No transaction of the term may be under way.
func (c *Chain) Outlived(epoch, head *api.KVPair) bool {
	at := func(pair *api.KVPair) uint64 {
		if pair == nil {
			return 0
		}
		return pair.ModifyIndex
	}
	return at(epoch) != c.epochIndex || at(head) != c.headIndex
}

// Deposed reports whether a transaction was refused because the term is over.
func Deposed(refusals api.TxnErrors) bool {
	return touches(refusals, guardSession) || touches(refusals, guardEpoch) || touches(refusals, guardHead)
}

// Overtaken reports whether a transaction was refused because the log has gone on: where
// it was sent before, that may have been itself.
func Overtaken(refusals api.TxnErrors) bool { return touches(refusals, guardHead) }

func touches(refusals api.TxnErrors, op int) bool {
	return slices.ContainsFunc(refusals, func(refusal *api.TxnError) bool { return refusal.OpIndex == op })
}
