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

// loaded is what a full load gives of what mirrors have.
func loaded(t *testing.T, s *Store) map[string]string {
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

func taken(t *testing.T, m *Mirror) map[string]string {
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

// change is a random batch that creates, changes and deletes, also what no mirror has.
func change(rng *rand.Rand) gang.Batch {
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

// TestAMirrorIsAFullLoad: whenever a follower takes over, and however it followed
// until then, it has what a full load gives.
func TestAMirrorIsAFullLoad(t *testing.T) {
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
			if _, err := term.Commit(t.Context(), []gang.Batch{change(rng), change(rng)}); err != nil {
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
		if got, want := taken(t, m), loaded(t, s); !maps.Equal(got, want) {
			t.Fatalf("the mirror has %d records, a full load gives %d:\n%v\n%v", len(got), len(want), got, want)
		}
	}
}

// TestAMirrorReadsOnlyWhatChanged: a record that was written past the log, which
// nobody does, is not read again; after a restore, which raises the epoch, all is. What
// can be made of a record is kept in its place.
func TestAMirrorReadsOnlyWhatChanged(t *testing.T) {
	s := openStore(t, consulAddr(t), "a")
	term := campaign(t, s)
	if _, err := term.Commit(t.Context(), []gang.Batch{set("gangs/a", "gangs/b")}); err != nil {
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
	byHand := func(key, value string) {
		t.Helper()
		if _, err := s.client.KV().Put(&api.KVPair{Key: s.prefix + key, Value: []byte(value)}, nil); err != nil {
			t.Fatal(err)
		}
	}
	byHand("gangs/a", "by hand")
	if _, err := term.Commit(t.Context(), []gang.Batch{{{Key: "gangs/b"}}, set("gangs/c")}); err != nil {
		t.Fatal(err)
	}
	follow()
	if got := held(m); got != "gangs/a: read gangs/a, ; gangs/c: <nil>, gangs/c; " {
		t.Errorf("it has %s", got)
	}
	byHand(epochKey, "2")
	follow()
	if got := held(m); got != "gangs/a: read by hand, ; gangs/c: <nil>, gangs/c; " {
		t.Errorf("after a restore it has %s", got)
	}
}

func held(m *Mirror) string {
	var out strings.Builder
	for _, key := range slices.Sorted(maps.Keys(m.records)) {
		fmt.Fprintf(&out, "%s: %v, %s; ", key, m.records[key].Read, m.records[key].Value)
	}
	return out.String()
}

// TestAMirrorStartsAnew where the log does not go back to what it has seen, or is
// another.
func TestAMirrorStartsAnew(t *testing.T) {
	s := openStore(t, consulAddr(t), "a")
	term := campaign(t, s)
	for _, key := range []string{"gangs/a", "gangs/b"} {
		if _, err := term.Commit(t.Context(), []gang.Batch{set(key)}); err != nil {
			t.Fatal(err)
		}
	}
	seen := func(n uint64, f gang.Fence) {
		t.Helper()
		m := NewMirror(s, nil, mirrored...)
		m.records = map[string]KV{"gangs/gone": {Key: "gangs/gone", Value: []byte("x")}}
		m.at = position{firstEpoch, logHead{n, f}}
		if got := taken(t, m); !maps.Equal(got, loaded(t, s)) {
			t.Errorf("after transaction %d of %s it has %v", n, f, got)
		}
	}
	seen(3, term.Fence())                   // the log went backwards
	seen(1, gang.Fence{Epoch: 1, Index: 1}) // what it has seen is now another transaction
	head := gang.Encode(logHead{N: 1 + logSlots, Fence: term.Fence()})
	if _, err := s.client.KV().Put(&api.KVPair{Key: s.prefix + headKey, Value: head}, nil); err != nil {
		t.Fatal(err)
	}
	seen(1, term.Fence()) // the log is overwritten
}
