package e2e

import (
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/gangd/gangd/internal/gang"
)

// maxStepsLate is how many steps a GPU may compute wrongly before the fault is detected.
const maxStepsLate = 5

// testDetectsFaultyRanks makes a rank compute wrongly, run slowly or hang. Each fault must be detected, and the gang
// must resume and produce the video of an undisturbed run.
func testDetectsFaultyRanks(t *testing.T, c *testCluster) {
	c.registerVariant("patient", []string{"-peer-timeout", "5m"})
	want := c.awaitState(c.submit(faultyGang("undisturbed", 0, "")), time.Minute, gang.Succeeded).Artifact.SHA256
	for _, s := range sample(2, []struct {
		name, fault string
		// why is part of the attempt's failure reason. wrong is true if the rank's results are wrong, so that its GPU
		// is quarantined.
		why   string
		wrong bool
	}{
		{"NaN values", "nan = { rank = 3, step = 8, attempt = 1 }", "NaN", true},
		{"a hang", "hang = { rank = 3, step = 8, attempt = 1 }", "(step_timeout)", false},
		{"a wrong sum", "wrong = { rank = 3, step = 8, attempt = 1, reduced = true }", "checksum", true},
		{"wrong latents", "wrong = { rank = 3, step = 8, attempt = 1 }\n    verify_every = 4", "rank 3's result for step 12", true},
		{"a straggler", "slow = { rank = 3, step = 2, ms = 800, attempt = 1 }", "straggler", false},
	}) {
		t.Run(s.name, func(t *testing.T) {
			c := c.with(t)
			t.Cleanup(c.cancelAll)
			id := c.submit(faultyGang("film", 200*time.Millisecond, s.fault))
			first := c.awaitState(id, waitTimeout, gang.Running)
			done := c.awaitState(id, 2*time.Minute, gang.Succeeded)
			a := c.status(id).Attempts[0]
			t.Logf("%d attempts; the first ended %.1f s after its start, by %q: %s", done.Attempt, float64(a.Ended-a.Started)/1000, a.Cause, a.Why)
			if done.Artifact.SHA256 != want || done.Attempt != 2 || !strings.Contains(a.Why, s.why) {
				t.Errorf("attempt %d produced the video %s, want attempt 2 and %s; the first attempt, which must name the fault, is %+v", done.Attempt, done.Artifact.SHA256, want, a)
			}
			faulty := first.Lanes[0].UUIDs[3]
			if s.wrong {
				c.requireQuarantined(faulty, a)
			} else if out := c.run("gangd", "quarantine", "-json"); !strings.Contains(out, `"gpus": []`) {
				t.Errorf("want no GPU in quarantine, but gangd quarantine prints:\n%s", out)
			}
		})
	}
}

// faultyGang returns the file of a gang whose video does not depend on the injected fault.
func faultyGang(name string, step time.Duration, fault string) string {
	return withTemplate("patient", gangFile(name, shape(8, 8, `step_timeout = "10s"`, "checkpoint {}"),
		fmt.Sprintf("    seed = 5\n    steps = %d\n    step_ms = %d\n    frames = 16\n    clips = 2\n    width = 64\n    height = 64\n    %s", scaled(20, 50), step.Milliseconds(), fault)))
}

// requireQuarantined requires that a faulty GPU was detected in time, is out of service, and returns to service when
// an operator ends its quarantine.
func (c *testCluster) requireQuarantined(uuid string, a gang.Attempt) {
	c.t.Helper()
	var detectedStep int
	if _, err := fmt.Sscanf(a.Why[strings.LastIndex(a.Why, "step"):], "step %d", &detectedStep); err != nil || detectedStep-9 >= maxStepsLate {
		c.t.Errorf("the fault began at step 9, but was detected only at step %d (error %v)", detectedStep, err)
	}
	isUnhealthy := func() bool {
		for _, n := range c.nodes() {
			for _, g := range n.GPUs {
				if g.UUID == uuid {
					return !g.Healthy
				}
			}
		}
		return false
	}
	if out := c.run("gangd", "quarantine"); !strings.Contains(out, uuid) || !isUnhealthy() || len(slices.Collect(strings.Lines(out))) != 2 {
		c.t.Errorf("GPU %s computed wrongly, and should be the only one in quarantine; gangd quarantine prints:\n%s", uuid, out)
	}
	if out := c.run("gangd", "quarantine", "-json", "-end", uuid); !strings.Contains(out, `"gpus": []`) || isUnhealthy() {
		c.t.Errorf("the GPU is not back in service after -end; gangd quarantine prints:\n%s", out)
	}
}
