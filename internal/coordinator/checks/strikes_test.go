package checks

import (
	"fmt"
	"testing"
	"time"

	"github.com/gangd/gangd/internal/gang"
)

// runGangs records the outcomes of minStrikes gangs, which are spread over the given number of tenants.
func (s *Strikes) runGangs(node string, tenants int, each func(fail, succeed func(nodes ...string))) {
	for i := range minStrikes {
		id := gang.ID(fmt.Sprint(node, i))
		w := Workload{fmt.Sprint("tenant", i%tenants), "train"}
		each(func(nodes ...string) { s.RecordFailure(start, id, w, nodes) }, func(nodes ...string) { s.RecordSuccess(start, id, w, nodes) })
	}
}

func formatSuspects(suspects []Suspect) (out string) {
	for _, s := range suspects {
		out += fmt.Sprintf("%s:%t ", s.Node, s.SetAside)
	}
	return out
}

func TestStrikes_Evidence(t *testing.T) {
	type outcome = func(...string)
	for name, c := range map[string]struct {
		tenants int
		each    func(fail, succeed outcome)
		want    string
	}{
		"unrelated gangs recover elsewhere":                                   {2, func(fail, succeed outcome) { fail("a"); succeed("b") }, "a:true "},
		"gangs of one workload make the node suspect but do not set it aside": {1, func(fail, succeed outcome) { fail("a"); succeed("b") }, "a:false "},
		"a success on the peer node clears its strikes":                       {2, func(fail, succeed outcome) { fail("a", "b"); succeed("b", "c") }, "a:true "},
		"gangs fail on several nodes":                                         {3, func(fail, succeed outcome) { fail("a"); fail("b"); succeed("c") }, ""},
		"gangs never succeed":                                                 {3, func(fail, _ outcome) { fail("a"); fail("a") }, ""},
		"gangs recover on the same node":                                      {3, func(fail, succeed outcome) { fail("a"); succeed("a") }, ""},
	} {
		var s Strikes
		s.runGangs("a", c.tenants, c.each)
		if got := formatSuspects(s.Review(start, 2)); got != c.want {
			t.Errorf("%s: got %q, want %q", name, got, c.want)
		}
	}
}

func TestStrikes_CountsGangsThatOnlyEverRanOnTheNode(t *testing.T) {
	var s Strikes
	s.runGangs("a", 2, func(fail, _ func(...string)) { fail("a"); fail("a") })
	s.runGangs("others", 2, func(_, succeed func(...string)) { succeed("b") })
	if got := formatSuspects(s.Review(start, 2)); got != "a:true " {
		t.Errorf("suspects = %q, want node a set aside", got)
	}
}

func TestStrikes_Expiry(t *testing.T) {
	var s Strikes
	for _, node := range []string{"a", "b"} {
		s.runGangs(node, 2, func(fail, succeed func(...string)) { fail(node); succeed("c") })
	}
	for after, want := range []string{"a:true b:true ", ""} {
		if got := formatSuspects(s.Review(start.Add(time.Duration(after)*SetAsidePeriod), 2)); got != want {
			t.Errorf("after %d periods: got %q, want %q", after, got, want)
		}
	}
}

func TestStrikes_OneOfSeveralTenantsCannotSetANodeAside(t *testing.T) {
	for other, want := range map[string]string{"alone": "a:true ", "neighbour": "a:false "} {
		var s Strikes
		s.RecordTenant("alone")
		s.RecordTenant(other)
		for i := range minStrikes {
			id := gang.ID(fmt.Sprint(i))
			w := Workload{"alone", fmt.Sprint("template", i)}
			s.RecordFailure(start, id, w, []string{"a"})
			s.RecordSuccess(start, id, w, []string{"b"})
		}
		if got := formatSuspects(s.Review(start, 2)); got != want {
			t.Errorf("%s: got %q, want %q", other, got, want)
		}
	}
}
