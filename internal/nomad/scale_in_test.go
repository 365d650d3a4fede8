package nomad

import (
	"encoding/json"
	"fmt"
	"testing"
	"time"
)

func TestAPurgeIsAScaleInOnlyAfterTheAutoscalersOwnDrain(t *testing.T) {
	for name, c := range map[string]struct {
		by, status, eligibility string
		age                     time.Duration
		want                    bool
	}{
		"removed at once":            {"nomad-autoscaler", "complete", "ineligible", time.Second, true},
		"removed slowly":             {"nomad-autoscaler", "complete", "ineligible", 10 * time.Minute, true},
		"lost before its selection":  {"gangd-autoscaler", "complete", "ineligible", time.Minute, false},
		"lost during its drain":      {"nomad-autoscaler", "draining", "ineligible", time.Minute, false},
		"drained by an operator":     {"", "complete", "ineligible", time.Minute, false},
		"the cloud refused":          {"nomad-autoscaler", "complete", "eligible", time.Minute, false},
		"collected long after a try": {"nomad-autoscaler", "complete", "ineligible", time.Hour, false},
	} {
		raw := rawEvent{Index: 1, Topic: topicNode, Type: typeNodeDeregistration}
		payload := fmt.Sprintf(`{"Node": {"ID": "n", "NodeClass": "h100", "Status": "down", "SchedulingEligibility": %q,
			"LastDrain": {"Status": %q, "UpdatedAt": %q, "Meta": {"drained_by": %q}}}}`,
			c.eligibility, c.status, time.Now().Add(-c.age).Format(time.RFC3339), c.by)
		if err := json.Unmarshal([]byte(payload), &raw.Payload); err != nil {
			t.Fatal(err)
		}
		gone := (&translator{cache: new(nodeCache)}).translate(raw).(NodeGone)
		if got := gone.ScaledIn != nil && gone.ScaledIn.Class == "h100"; got != c.want || gone.ID != "n" {
			t.Errorf("%s: got %+v", name, gone)
		}
	}
}
