package gang

import (
	"fmt"
	"testing"
	"time"
)

func formatPreferences(r *Record) string { return fmt.Sprint(r.NodePreferences()) }

func TestFailedOn_Preferences(t *testing.T) {
	for name, c := range map[string]struct {
		failures []Suspicion
		want     string
	}{
		"unfit once":     {[]Suspicion{Unfit}, "[] [n]"},
		"involved twice": {[]Suspicion{Involved, Involved}, "[] [n]"},
		"blamed once":    {[]Suspicion{Involved, Blamed}, "[] [n]"},
		"blamed twice":   {[]Suspicion{Blamed, Blamed}, "[n] [n]"},
		"unfit twice":    {[]Suspicion{Unfit, Unfit}, "[n] []"},
	} {
		r := new(Record)
		for _, s := range c.failures {
			r.AddNodeFailure("n", s, time.Unix(1000, 0))
		}
		if got := formatPreferences(r); got != c.want {
			t.Errorf("%s: refused and disfavored are %s, want %s", name, got, c.want)
		}
	}
}

func TestNodePreferences_WorstFirst(t *testing.T) {
	r := new(Record)
	for _, node := range []string{"a", "b", "a", "c"} {
		r.AddNodeFailure(node, Involved, time.Unix(1000, 0))
	}
	if got := formatPreferences(r); got != "[] [a c b]" {
		t.Errorf("refused and disfavored nodes = %s, want [] [a c b]", got)
	}
}

func TestExpireAvoidance_EndsRefusalBeforePreference(t *testing.T) {
	r := new(Record)
	now := time.Unix(1000, 0)
	for range 3 {
		r.AddNodeFailure("n", Blamed, now)
	}
	for _, step := range []struct {
		after            time.Duration
		changed, relaxed bool
		want             string
	}{
		{firstRefusal, false, false, "[n] [n]"},
		{2 * firstRefusal, true, true, "[] [n]"},
		{AvoidFor, true, false, "[] []"},
	} {
		changed, relaxed := r.ExpireAvoidance(now.Add(step.after))
		if changed != step.changed || relaxed != step.relaxed || formatPreferences(r) != step.want {
			t.Errorf("after %s: unexpected result: changed %t, refusal ended %t, refused and disfavored nodes %s", step.after, changed, relaxed, formatPreferences(r))
		}
	}
}

func TestExpireAvoidance_NodeWithoutAnEntry(t *testing.T) {
	ended := time.Unix(100_000, 0)
	r := &Record{Avoid: []string{"n"}, Attempts: []Attempt{{Ended: Millis(ended)}}}
	r.ExpireAvoidance(ended.Add(time.Minute))
	if formatPreferences(r) != "[] [n]" {
		t.Errorf("refused and disfavored nodes after a minute = %s, want [] [n]", formatPreferences(r))
	}
	r.ExpireAvoidance(ended.Add(AvoidFor))
	if len(r.Avoid) != 0 {
		t.Errorf("avoided nodes after AvoidFor = %v, want none", r.Avoid)
	}
}
