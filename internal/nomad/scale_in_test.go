package nomad

import (
	"encoding/json"
	"fmt"
	"testing"
	"time"

	"github.com/hashicorp/nomad/api"
)

func TestAPurgeIsAScaleInOnlyAfterTheAutoscalersOwnDrain(t *testing.T) {
	now := time.Now()
	state := func(eligibility, by, status string, age time.Duration) string {
		at := now.Add(-age).Format(time.RFC3339)
		return fmt.Sprintf(`{"Node": {"ID": "n", "NodeClass": "h100", "SchedulingEligibility": %q,
			"LastDrain": {"Status": %q, "StartedAt": %q, "UpdatedAt": %q, "Meta": {"drained_by": %q}}}}`, eligibility, status, at, at, by)
	}
	drained := func(by string, age time.Duration) string { return state("ineligible", by, "complete", age) }
	prepared, selected := drained("gangd-autoscaler", 11*time.Minute), drained("nomad-autoscaler", 10*time.Minute)
	draining, retried := state("ineligible", "nomad-autoscaler", "draining", 10*time.Minute), drained("nomad-autoscaler", time.Minute)
	const purge = ""
	for name, c := range map[string]struct {
		states []string
		want   int
	}{
		"removed":                    {[]string{prepared, draining, selected, selected, purge}, 1},
		"an event follows the purge": {[]string{selected, purge, selected, purge}, 1},
		"drains itself at shutdown":  {[]string{selected, drained("", time.Minute), purge}, 1},
		"shuts down during a drain":  {[]string{draining, drained("", 10*time.Minute), purge}, 1},
		"lost before its selection":  {[]string{prepared, purge}, 0},
		"lost during its drain":      {[]string{draining, purge}, 0},
		"drained by an operator":     {[]string{drained("", time.Minute), purge}, 0},
		"refused, and made eligible": {[]string{selected, state("eligible", "nomad-autoscaler", "complete", 10*time.Minute), prepared, purge}, 0},
		"refused, and drained again": {[]string{selected, retried, retried, purge}, 0},
		"collected much later":       {[]string{drained("nomad-autoscaler", time.Hour), purge}, 0},
	} {
		events, got := translator{nodes: make(map[string]uint64), others: newCensus("default"), scaleIns: make(scaleIns)}, 0
		for _, payload := range c.states {
			raw := rawEvent{Index: 1, Topic: topicNode}
			if payload != purge {
				if err := json.Unmarshal([]byte(payload), &raw.Payload); err != nil {
					t.Fatal(err)
				}
				events.translate(raw)
			} else if n := events.removeNode("n").ScaledIn; n != nil && n.Class == "h100" {
				got++
			}
		}
		if got != c.want {
			t.Errorf("%s: got %d removals, want %d", name, got, c.want)
		}
	}
}

func TestWatch_ReportsAScaleInAtThePurge(t *testing.T) {
	server, client := serverAndClient(t)
	c := open(t, server)
	c.reconcileEvery = 200 * time.Millisecond
	w := watch(t, c)
	id := until(w, "resync", func(Resync) bool { return true }).Nodes[0].ID
	for _, by := range []string{"gangd-autoscaler", "nomad-autoscaler"} {
		drain := &api.DrainOptions{DrainSpec: &api.DrainSpec{Deadline: time.Hour}, Meta: map[string]string{"drained_by": by}}
		if _, err := c.api.Nodes().UpdateDrainOpts(id, drain, nil); err != nil {
			t.Fatal(err)
		}
		until(w, "drain", func(e NodeChanged) bool { return e.Draining })
		until(w, "end of the drain", func(e NodeChanged) bool { return !e.Draining })
	}
	client.remove()
	if _, _, err := c.api.Nodes().Purge(id, nil); err != nil {
		t.Fatal(err)
	}
	if gone := until(w, "purge", func(NodeGone) bool { return true }); gone.ScaledIn == nil || gone.ScaledIn.ID != id {
		t.Errorf("got %+v", gone)
	}
}
