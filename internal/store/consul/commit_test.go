package consul

import (
	"bytes"
	"encoding/json"
	"errors"
	"fmt"
	"maps"
	"strings"
	"sync"
	"testing"

	"pgregory.net/rapid"

	"github.com/gangd/gangd/internal/gang"
)

func setBatch(keys ...string) gang.Batch {
	var b gang.Batch
	for _, key := range keys {
		b = append(b, gang.Change{Key: key, Value: []byte(key)})
	}
	return b
}

func createBatch(key string) gang.Batch {
	return gang.Batch{{Key: key, Value: []byte("new"), Create: true}}
}

func readLogHead(t *testing.T, s *Store) logHead {
	t.Helper()
	kv, _, err := s.Get(t.Context(), headKey)
	if err != nil {
		t.Fatal(err)
	}
	var h logHead
	if err := json.Unmarshal(kv.Value, &h); err != nil {
		t.Fatal(err)
	}
	return h
}

func TestCommit_PacksAndLogsBatches(t *testing.T) {
	s := openStore(t, consulAddr(t), "a")
	term := campaign(t, s)
	var batches []gang.Batch
	for i := range 200 {
		batches = append(batches, setBatch(fmt.Sprintf("gangs/g%03d", i), fmt.Sprintf("specs/g%03d", i)))
	}
	if n, err := term.Commit(t.Context(), batches); n != 200 || err != nil {
		t.Fatalf("Commit = %d, %v, want 200, nil", n, err)
	}
	if got := readLogHead(t, s); got != (logHead{N: 4, Fence: term.Fence()}) { // each transaction holds 62 batches of 2 changes
		t.Errorf("the log's head is %+v, want transaction 4 of this term", got)
	}
	all, err := s.Load(t.Context(), "gangs/")
	if err != nil || len(all) != 200 || all[7].Key != "gangs/g007" || string(all[7].Value) != "gangs/g007" {
		t.Errorf("Load returned %d keys and error %v, want the 200 committed keys", len(all), err)
	}
	kv, _, err := s.Get(t.Context(), "log/4")
	var entry logEntry
	if err != nil || json.Unmarshal(kv.Value, &entry) != nil {
		t.Fatalf("log/4: %q, %v", kv.Value, err)
	}
	if entry.N != 4 || len(entry.Keys) != 2*(200-3*62) || entry.Keys[len(entry.Keys)-1] != "specs/g199" {
		t.Errorf("log/4 = %+v, want the keys of the last 14 batches", entry)
	}

	// The next term continues the sequence.
	if err := term.Resign(t.Context()); err != nil {
		t.Fatal(err)
	}
	next := campaign(t, s)
	if n, err := next.Commit(t.Context(), []gang.Batch{{{Key: "gangs/g000"}}}); n != 1 || err != nil {
		t.Fatal(err)
	}
	if got := readLogHead(t, s); got.N != 5 || got.Fence != next.Fence() {
		t.Errorf("the log's head is %+v, want transaction 5, of the new term", got)
	}
	if _, found, err := s.Get(t.Context(), "gangs/g000"); found || err != nil {
		t.Errorf("the deleted key still exists (error: %v)", err)
	}
}

func TestCommit_OneConcurrentCreateWins(t *testing.T) {
	s := openStore(t, consulAddr(t), "a")
	term := campaign(t, s)
	const callers = 8
	results := make([]error, callers)
	var wg sync.WaitGroup
	for i := range callers {
		wg.Go(func() { _, results[i] = term.Commit(t.Context(), []gang.Batch{createBatch("videos/one")}) })
	}
	wg.Wait()
	won := 0
	for _, err := range results {
		switch {
		case err == nil:
			won++
		case errors.Is(err, ErrDeposed) || !strings.Contains(err.Error(), "already exists"):
			t.Error(err)
		}
	}
	if won != 1 {
		t.Errorf("%d callers created the key, want 1", won)
	}
}

func TestCommit_IsAppliedOnceDespiteLostResponses(t *testing.T) {
	proxy := newLossyProxy(t)
	s := openStore(t, proxy.addr, "a")
	term := campaign(t, s)
	for round := range 3 {
		proxy.responsesToDrop.Store(int64(round))
		n, err := term.Commit(t.Context(), []gang.Batch{createBatch(fmt.Sprintf("gangs/g%d", round))})
		if n != 1 || err != nil {
			t.Fatalf("with %d responses lost, Commit = %d, %v, want 1, nil", round, n, err)
		}
	}
	if got := readLogHead(t, s); got.N != 3 {
		t.Errorf("three commits made %d transactions, want 3", got.N)
	}
}

func TestCommit_UnknownOutcomeEndsTerm(t *testing.T) {
	t.Parallel()
	proxy := newLossyProxy(t)
	s := openStore(t, proxy.addr, "a")
	term := campaign(t, s)
	proxy.responsesToDrop.Store(1 << 30)
	n, err := term.Commit(t.Context(), []gang.Batch{createBatch("gangs/a")})
	if n != 0 || !errors.Is(err, ErrDeposed) {
		t.Fatalf("Commit = %d, %v, want 0 and ErrDeposed", n, err)
	}
	await(t, "end of the term", term.Lost())
}

func TestCommit_RefusesOversizedBatches(t *testing.T) {
	s := openStore(t, consulAddr(t), "a")
	term := campaign(t, s)
	for name, batch := range map[string]gang.Batch{
		"value":   {{Key: "gangs/a", Value: bytes.Repeat([]byte("x"), maxTransactionBytes)}},
		"changes": setBatch(strings.Split(strings.Repeat("k,", gang.MaxBatch)+"k", ",")...),
		"no key":  {{Value: []byte("x")}},
	} {
		n, err := term.Commit(t.Context(), []gang.Batch{setBatch("gangs/before"), batch, setBatch("gangs/after")})
		if err == nil || errors.Is(err, ErrDeposed) || n != 1 {
			t.Errorf("%s: Commit = %d, %v, want 1 and an error other than ErrDeposed", name, n, err)
		}
	}
	// Consul accepts the largest batch that Pack allows.
	key := "gangs/a"
	value := bytes.Repeat([]byte("x"), maxTransactionBytes-(guardOps+1)*opBytes-2*len(key))
	if n, err := term.Commit(t.Context(), []gang.Batch{{{Key: key, Value: value}}}); n != 1 || err != nil {
		t.Errorf("Commit of the largest batch = %d, %v, want 1, nil", n, err)
	}
}

// For any batch sizes, each transaction stays within Consul's limits, and no batch is split or omitted.
func TestPack_RespectsLimitsAndKeepsBatchesWhole(t *testing.T) {
	rapid.Check(t, func(t *rapid.T) {
		batches := rapid.SliceOfN(rapid.Custom(func(t *rapid.T) gang.Batch {
			size := rapid.IntRange(0, maxTransactionBytes/2).Draw(t, "bytes")
			n := rapid.IntRange(1, gang.MaxBatch).Draw(t, "changes")
			return append(setBatch(make([]string, n-1)...), gang.Change{Value: make([]byte, size)})
		}), 0, 20).Draw(t, "batches")
		for i, b := range batches {
			for j := range b {
				b[j].Key = fmt.Sprint(i, "/", j)
			}
		}
		for first := 0; first < len(batches); {
			p, err := Pack(batches, first)
			if err != nil {
				t.Fatal(err)
			}
			changes := 0
			size := 0
			for _, b := range batches[first:p.End] {
				changes += len(b)
				for _, c := range b {
					size += len(c.Key) + len(c.Value)
				}
			}
			if p.End <= first || len(p.Changes) != changes || changes+guardOps > maxOps || size > maxTransactionBytes {
				t.Fatalf("the packet of batches %d to %d is incomplete or over a limit: it has %d of %d changes, in %d bytes", first, p.End, len(p.Changes), changes, size)
			}
			first = p.End
		}
	})
}

// A transaction that merges repeated writes to a key has the same result as its batches applied one by one, and is
// rejected if one of them would be. It writes a key twice only if the key was deleted.
func TestPack_MergesWritesToTheSameKey(t *testing.T) {
	changeGen := rapid.Custom(func(t *rapid.T) gang.Change {
		c := gang.Change{Key: rapid.SampledFrom([]string{"a", "b", "c"}).Draw(t, "key")}
		if !rapid.Bool().Draw(t, "deletes") {
			c.Value = []byte(rapid.StringN(1, 2, 2).Draw(t, "value"))
			c.Create = rapid.Bool().Draw(t, "creates")
		}
		return c
	})
	rapid.Check(t, func(t *rapid.T) {
		batches := rapid.SliceOfN(rapid.SliceOfN(changeGen, 1, 3), 1, 6).Draw(t, "batches")
		before := rapid.MapOf(rapid.SampledFrom([]string{"a", "b"}), rapid.Just("old")).Draw(t, "before")
		var all []gang.Change
		var packed []gang.Batch
		for _, b := range batches {
			all = append(all, b...)
			packed = append(packed, b)
		}
		p, err := Pack(packed, 0)
		if err != nil || p.End != len(batches) {
			t.Fatal(p.End, err)
		}
		want, wantApplied := applyChanges(before, all)
		if got, applied := applyChanges(before, p.Changes); applied != wantApplied || !maps.Equal(got, want) {
			t.Fatalf("the packed changes %v result in %v (applied: %v), want %v (applied: %v)", p.Changes, got, applied, want, wantApplied)
		}
		written := make(map[string]bool)
		for _, c := range p.Changes {
			if written[c.Key] && c.Value != nil && !c.Create {
				t.Fatalf("%s is written twice: %v", c.Key, p.Changes)
			}
			written[c.Key] = c.Value != nil
		}
	})
}

// applyChanges returns the state after changes, and whether they take effect.
func applyChanges(before map[string]string, changes []gang.Change) (map[string]string, bool) {
	after := maps.Clone(before)
	for _, c := range changes {
		if _, exists := after[c.Key]; exists && c.Create {
			return before, false
		}
		after[c.Key] = string(c.Value)
		if c.Value == nil {
			delete(after, c.Key)
		}
	}
	return after, true
}
