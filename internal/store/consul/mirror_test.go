package consul

import (
	"context"
	"fmt"
	"maps"
	"math/rand/v2"
	"slices"
	"strings"
	"testing"

	"github.com/hashicorp/consul/api"

	"github.com/gangd/gangd/internal/gang"
	"github.com/gangd/gangd/internal/sim/soak"
)

var mirrored = []string{"gangs/", "lanes/"}

// loadAll returns the result of a full load of the mirrored prefixes.
func loadAll(t *testing.T, s *Store) map[string]string {
	t.Helper()
	out := make(map[string]string)
	for _, prefix := range mirrored {
		all, err := s.Load(t.Context(), prefix)
		if err != nil {
			t.Fatal(err)
		}
		for _, kv := range all {
			out[kv.Key] = string(kv.Value)
		}
	}
	return out
}

func takeAll(t *testing.T, m *Mirror) map[string]string {
	t.Helper()
	all, err := m.Take(t.Context())
	if err != nil {
		t.Fatal(err)
	}
	out := make(map[string]string)
	for _, kv := range all {
		out[kv.Key] = string(kv.Value)
	}
	return out
}

// randomBatch returns a batch of random creates, updates and deletes, including keys that are not mirrored.
func randomBatch(rng *rand.Rand) gang.Batch {
	var b gang.Batch
	keys := rng.Perm(60)
	for _, i := range keys[:1+rng.IntN(12)] {
		c := gang.Change{Key: fmt.Sprint([]string{"gangs/", "lanes/n/", "other/"}[i%3], i)}
		if rng.IntN(3) > 0 {
			c.Value = fmt.Appendf(nil, "%d", rng.Uint64())
		}
		b = append(b, c)
	}
	return b
}

// A follower that takes over has the same records as a full load, whenever it takes over and however it followed until then.
func TestMirror_MatchesAFullLoad(t *testing.T) {
	s := openStore(t, consulAddr(t), "a")
	term := campaign(t, s)
	rng := rand.New(rand.NewPCG(soak.Seed(t), 0))
	for range 15 {
		m := NewMirror(s, nil, mirrored...)
		ctx, cancel := context.WithCancel(t.Context())
		followed := make(chan struct{})
		if err := m.Fill(ctx); err != nil {
			t.Fatal(err)
		}
		go func() {
			m.Follow(ctx)
			close(followed)
		}()
		for range rng.IntN(60) {
			if _, err := term.Commit(t.Context(), []gang.Batch{randomBatch(rng), randomBatch(rng)}); err != nil {
				t.Fatal(err)
			}
			if rng.IntN(8) == 0 {
				if err := m.catchUp(t.Context()); err != nil {
					t.Fatal(err)
				}
			}
		}
		cancel()
		await(t, "end of the follower", followed)
		if got, want := takeAll(t, m), loadAll(t, s); !maps.Equal(got, want) {
			t.Fatalf("the mirror has %d records, a full load gives %d:\n%v\n%v", len(got), len(want), got, want)
		}
	}
}

// A record that was written by hand, bypassing the log, is not read again. After a restore, which raises the epoch,
// all records are. The mirror keeps the decoded value instead of the bytes.
func TestMirror_ReadsOnlyChangedRecords(t *testing.T) {
	s := openStore(t, consulAddr(t), "a")
	term := campaign(t, s)
	if _, err := term.Commit(t.Context(), []gang.Batch{setBatch("gangs/a", "gangs/b")}); err != nil {
		t.Fatal(err)
	}
	m := NewMirror(s, func(key string, value []byte) any {
		if key == "gangs/c" {
			return nil
		}
		return "read " + string(value)
	}, mirrored...)
	follow := func() {
		t.Helper()
		if err := m.catchUp(t.Context()); err != nil {
			t.Fatal(err)
		}
	}
	follow()
	putBypassingLog := func(key, value string) {
		t.Helper()
		if _, err := s.client.KV().Put(&api.KVPair{Key: s.prefix + key, Value: []byte(value)}, nil); err != nil {
			t.Fatal(err)
		}
	}
	putBypassingLog("gangs/a", "by hand")
	if _, err := term.Commit(t.Context(), []gang.Batch{{{Key: "gangs/b"}}, setBatch("gangs/c")}); err != nil {
		t.Fatal(err)
	}
	follow()
	if got := formatRecords(m); got != "gangs/a: read gangs/a, ; gangs/c: <nil>, gangs/c; " {
		t.Errorf("the mirror has %s, want only the logged changes", got)
	}
	putBypassingLog(epochKey, "2")
	follow()
	if got := formatRecords(m); got != "gangs/a: read by hand, ; gangs/c: <nil>, gangs/c; " {
		t.Errorf("after a restore the mirror has %s, want all records reloaded", got)
	}
}

func formatRecords(m *Mirror) string {
	var out strings.Builder
	for _, key := range slices.Sorted(maps.Keys(m.records)) {
		fmt.Fprintf(&out, "%s: %v, %s; ", key, m.records[key].Decoded, m.records[key].Value)
	}
	return out.String()
}

// A mirror reloads if the log no longer reaches back to its position, or has a different history.
func TestMirror_ReloadsAfterAGapInTheLog(t *testing.T) {
	s := openStore(t, consulAddr(t), "a")
	term := campaign(t, s)
	for _, key := range []string{"gangs/a", "gangs/b"} {
		if _, err := term.Commit(t.Context(), []gang.Batch{setBatch(key)}); err != nil {
			t.Fatal(err)
		}
	}
	checkReloadFrom := func(n uint64, f gang.Fence) {
		t.Helper()
		m := NewMirror(s, nil, mirrored...)
		m.records = map[string]KV{"gangs/gone": {Key: "gangs/gone", Value: []byte("x")}}
		m.at = position{firstEpoch, logHead{n, f}}
		if got := takeAll(t, m); !maps.Equal(got, loadAll(t, s)) {
			t.Errorf("starting from transaction %d of term %s, the mirror has %v, want the result of a full load", n, f, got)
		}
	}
	checkReloadFrom(3, term.Fence())                   // the log went backwards
	checkReloadFrom(1, gang.Fence{Epoch: 1, Index: 1}) // its position now refers to a different transaction
	head := gang.Encode(logHead{N: 1 + logSlots, Fence: term.Fence()})
	if _, err := s.client.KV().Put(&api.KVPair{Key: s.prefix + headKey, Value: head}, nil); err != nil {
		t.Fatal(err)
	}
	checkReloadFrom(1, term.Fence()) // the log is overwritten
}
