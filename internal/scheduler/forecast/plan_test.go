package forecast

import (
	"testing"
	"time"

	"github.com/gangd/gangd/gangd/client"
	"github.com/gangd/gangd/internal/gang"
)

func TestPlan_ObeysTheDefaultRequire(t *testing.T) {
	for require, waits := range map[string]bool{"": true, gang.RequireNone: false} {
		rules := testRules()
		rules.Require = "leaf"
		tc := newTestCluster(t, rules, 17) // leaves of 16 nodes and of 1
		tc.submit(tc.gang("high", "acme", 15*8, time.Hour))
		pair := Candidate{Gang: tc.gang("low", "acme", 16, time.Minute), Result: new(client.PlannedGang)}
		pair.Gang.Spec.Topology.Require = require
		if _, err := Plan(tc.state(), Submission{Candidates: []Candidate{pair}, Arrays: map[gang.ID]gang.ID{pair.Gang.ID: ""}}, simulated); err != nil {
			t.Fatal(err)
		}
		if start := pair.Result.Starts; start == 0 || (start >= gang.Millis(tc.now.Add(time.Hour))) != waits {
			t.Errorf("require = %q: got %+v, want it to wait: %t", require, pair.Result, waits)
		}
	}
}
