package nomad

import (
	"encoding/json"
	"fmt"
	"testing"
	"time"
)

func TestAPurgeIsAScaleInOnlyAfterTheAutoscalersOwnDrain(t *testing.T) {
	state := func(eligibility, by, status string, age time.Duration) string {
		at := time.Now().Add(-age).Format(time.RFC3339)
		return fmt.Sprintf(`{"Node": {"ID": "n", "NodeClass": "h100", "SchedulingEligibility": %q,
			"LastDrain": {"Status": %q, "StartedAt": %q, "UpdatedAt": %q, "Meta": {"drained_by": %q}}}}`, eligibility, status, at, at, by)
	}
	drained := func(by string, age time.Duration) string { return state("ineligible", by, "complete", age) }
	prepared, selected := drained("gangd-autoscaler", 11*time.Minute), drained("nomad-autoscaler", 10*time.Minute)
	retried := drained("nomad-autoscaler", time.Minute)
	for name, c := range map[string]struct {
		states []string // the last is that of the purge
		want   bool
	}{
		"removed":                    {[]string{prepared, selected, selected}, true},
		"drained before the watch":   {[]string{selected}, true},
		"drains itself at shutdown":  {[]string{selected, drained("", time.Minute)}, true},
		"lost before its selection":  {[]string{prepared}, false},
		"lost during its drain":      {[]string{state("ineligible", "nomad-autoscaler", "draining", time.Minute)}, false},
		"drained by an operator":     {[]string{drained("", time.Minute)}, false},
		"refused, and made eligible": {[]string{selected, state("eligible", "nomad-autoscaler", "complete", 10*time.Minute), prepared}, false},
		"refused, and drained again": {[]string{selected, retried, retried}, false},
		"collected much later":       {[]string{drained("nomad-autoscaler", time.Hour)}, false},
	} {
		events := translator{nodes: make(map[string]uint64), others: newCensus("default")}
		var last Event
		for i, payload := range c.states {
			raw := rawEvent{Index: 1, Topic: topicNode}
			if i == len(c.states)-1 {
				raw.Type = typeNodeDeregistration
			}
			if err := json.Unmarshal([]byte(payload), &raw.Payload); err != nil {
				t.Fatal(err)
			}
			last = events.translate(raw)
		}
		gone := last.(NodeGone)
		if got := gone.ScaledIn != nil && gone.ScaledIn.Class == "h100"; got != c.want || len(events.scaleIns.byNode) > 0 {
			t.Errorf("%s: got %+v, and %+v remain", name, gone, events.scaleIns)
		}
	}
}
