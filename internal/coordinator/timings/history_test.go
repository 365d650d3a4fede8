package timings

import (
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/gangd/gangd/internal/coordinator/writeset"
	"github.com/gangd/gangd/internal/gang"
)

var epoch = time.Unix(1_800_000_000, 0)

func observe(h *History, class Class, kind Kind, seconds ...time.Duration) {
	for _, s := range seconds {
		h.Observe(class, kind, s*time.Second, epoch)
	}
}

func TestLoad_IgnoresOutliersAndFollowsChanges(t *testing.T) {
	var writes writeset.Set
	h := New(&writes)
	model := Class{Model: "m"}
	observe(h, model, Load, 40, 40, 40)
	writes.Take()
	observe(h, model, Load, 600, 41, 39, 40, 40, 40)
	if h.Load(Class{Model: "m"}) != 40*time.Second || writes.Len() != 0 {
		t.Errorf("with stable samples: load = %s with %d writes, want 40s and no write", h.Load(Class{Model: "m"}), writes.Len())
	}
	observe(h, model, Load, 10, 10, 10, 10, 10)
	if h.Load(Class{Model: "m"}) != 10*time.Second || writes.Len() != 1 {
		t.Errorf("with changed samples: load = %s with %d writes, want 10s and one write", h.Load(Class{Model: "m"}), writes.Len())
	}
}

func TestComplete(t *testing.T) {
	h := New(new(writeset.Set))
	base := gang.Spec{Model: "m", Template: "t", Tenant: "a", Tier: "production", GPUs: 8}
	observe(h, ClassOf(&base), Run, 30, 50)
	if h.WithEstimates(&base).Estimate != 0 {
		t.Error("got an estimate from two runs, want none before minRuns")
	}
	for kind, seconds := range map[Kind][]time.Duration{Run: {40}, Step: {4}, Save: {9, 3, 9}, Restore: {7}} {
		observe(h, ClassOf(&base), kind, seconds...)
	}
	times := func(s *gang.Spec) string { return fmt.Sprint(s.Estimate, s.Checkpoint.Cost, s.Checkpoint.Restore) }
	for name, c := range map[string]struct {
		change func(*gang.Spec)
		want   string
	}{
		"unset": {func(*gang.Spec) {}, "40s 5s 7s"},
		"declared": {func(s *gang.Spec) {
			s.Estimate = time.Second
			s.Checkpoint.Cost = time.Second
		}, "1s 1s 7s"},
		"another tenant": {func(s *gang.Spec) { s.Tenant = "b" }, "0s 0s 0s"},
		"own command":    {func(s *gang.Spec) { s.Overrides = new(gang.Overrides) }, "0s 0s 0s"},
	} {
		spec := base
		spec.Checkpoint = new(gang.Checkpoint)
		c.change(&spec)
		before := times(&spec)
		if got := times(h.WithEstimates(&spec)); got != c.want || times(&spec) != before {
			t.Errorf("%s: got %s, want %s; argument went from %s to %s", name, got, c.want, before, times(&spec))
		}
	}
}

func TestObserve_EvictsTheLeastRecentlyObservedClass(t *testing.T) {
	h := New(new(writeset.Set))
	now := epoch
	add := func(model int) Class {
		now = now.Add(time.Second)
		return h.Observe(Class{Model: fmt.Sprint(model)}, Load, time.Minute, now)
	}
	for i := range maxClasses {
		add(i)
	}
	add(0)
	if evicted := add(maxClasses); evicted.Model != "1" || h.Load(Class{Model: "1"}) != 0 || h.stored.Len() != maxClasses {
		t.Errorf("evicted %+v, leaving %d records; want model 1 evicted and maxClasses records", evicted, h.stored.Len())
	}
}

func TestDecode(t *testing.T) {
	const valid = `{"v":1,"model":"m","at":1,"samples_ns":{"load":[5]}}`
	key := Prefix + Class{Model: "m"}.id()
	if r, err := Decode(key, []byte(valid)); err != nil || r.median(Load) != 5 {
		t.Fatalf("Decode() = %+v, %v; want a load time of 5ns", r, err)
	}
	for from, to := range map[string]string{`"m"`: `"n"`, "[5]": "[-5]", "5": "9223372036854775807", `{"load":[5]}`: "null"} {
		if _, err := Decode(key, []byte(strings.Replace(valid, from, to, 1))); err == nil {
			t.Errorf("Decode accepted %s in place of %s", to, from)
		}
	}
}
