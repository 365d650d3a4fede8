package e2e

import (
	"flag"
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/gangd/gangd/internal/gang"
	"github.com/gangd/gangd/internal/gang/ganginfo"
)

var (
	loadTime  = flag.Duration("loads", time.Second, "how long the runner of the test of warm lanes loads its weights")
	warmGangs = flag.Int("warm", 5, "how many gangs follow each other in a warm lane")
)

// laneIdle is how long lanes of startLanesCluster wait for another gang.
const laneIdle = 5 * time.Second

// testWarmLanes runs gangs one after another on one node. All but the first must reuse a running runner.
func testWarmLanes(t *testing.T, c *testCluster) {
	c.registerVariant("warm", []string{"-load", loadTime.String()})
	cold := c.awaitState(c.submit(warmGang("cold")), time.Minute, gang.Succeeded)
	t.Logf("in a new lane the first step came %d ms after the submission", cold.Times.Stepped-cold.Accepted)

	var ids []string
	for first := 0; first < *warmGangs; first += 50 { // the most gangs in one submission
		var file strings.Builder
		for i := first; i < min(first+50, *warmGangs); i++ {
			file.WriteString(warmGang(fmt.Sprint("warm", i)))
		}
		ids = append(ids, strings.Fields(string(c.submit(file.String())))...)
	}
	var runs []ganginfo.Status
	for _, id := range ids {
		runs = append(runs, c.awaitState(gang.ID(id), time.Minute, gang.Succeeded))
	}
	slices.SortFunc(runs, func(a, b ganginfo.Status) int { return int(a.Times.Started - b.Times.Started) })
	t.Logf("in an idle lane the first step came %d ms after the submission", runs[0].Times.Stepped-runs[0].Accepted)
	var pauses []int64
	for i, s := range runs {
		if s.Artifact.SHA256 != cold.Artifact.SHA256 || s.Members[0].Lane != cold.Members[0].Lane || s.Attempt != 1 {
			t.Errorf("gang %s produced %s in lane %s, attempt %d; want attempt 1, and %s in lane %s like the first gang", s.ID, s.Artifact.SHA256, s.Members[0].Lane, s.Attempt, cold.Artifact.SHA256, cold.Members[0].Lane)
		}
		if i > 0 {
			pauses = append(pauses, s.Times.Started-runs[i-1].Times.Ended)
		}
	}
	slices.Sort(pauses)
	t.Logf("between two gangs the lane was idle for %d ms in the median, %d at most", pauses[len(pauses)/2], pauses[len(pauses)-1])
	t.Logf("gangd nodes client-0\n%s", c.run("gangd", "nodes", "client-0"))
	_, metrics := c.resend(recordedExchange{Request: "GET /metrics"})
	for _, series := range []string{
		`gangd_starts_total{tier="production",warm="true"}`, `gangd_starts_total{tier="production",warm="false"}`,
		`gangd_first_step_seconds_sum{tenant="default",tier="production"}`, `gangd_gpu_seconds_total{use="overhead"}`,
	} {
		if _, value, found := strings.Cut(string(metrics), series+" "); !found || strings.HasPrefix(value, "0\n") {
			t.Errorf("metric %s is missing or zero", series)
		}
	}
	c.requireStaysWarm(cold)
	c.requireChargesMatchUsage()
	c.awaitIdle(laneIdle + waitTimeout)
}

// requireStaysWarm checks that neither a rejected input nor a cancel ends the processes in which the first gang ran.
func (c *testCluster) requireStaysWarm(first ganginfo.Status) {
	submit := func(name, params string) gang.ID {
		return c.submit(withTemplate("warm", gangFile(name, shape(8, 8), params)))
	}
	pids := pidsOf(c.ranks(first))
	requireNextIsWarm := func(after string) {
		s := c.awaitState(c.submit(warmGang("next")), waitTimeout, gang.Succeeded)
		if now := pidsOf(c.ranks(s)); len(pids) != 8 || !slices.Equal(now, pids) || s.Attempt != 1 || s.Artifact.SHA256 != first.Artifact.SHA256 {
			c.t.Fatalf("after %s, attempt %d produced %s in the processes %v; want %s in %v", after, s.Attempt, s.Artifact.SHA256, now, first.Artifact.SHA256, pids)
		}
	}
	for class, params := range map[string]string{
		"bad_params": smallParams + "steps = 0\n",
		"bad_prompt": briefParams + "fail = { rank = 3, step = 2, class = \"bad_prompt\" }\n", // the other ranks wait in a collective
	} {
		if s := c.awaitState(submit("refused", params), waitTimeout, gang.Failed); s.Attempt != 1 || !strings.Contains(s.Why, class) {
			c.t.Errorf("attempt %d failed with %q, want %s", s.Attempt, s.Why, class)
		}
		requireNextIsWarm(class)
	}
	if state := c.cancelAndVerify(c.awaitFirstStep(submit("cancelled", longParams)).ID); state != gang.Cancelled {
		c.t.Errorf("the cancelled gang is %s", state)
	}
	requireNextIsWarm("a cancel")
}

func warmGang(name string) string {
	return withTemplate("warm", gangFile(name, shape(8, 8), briefParams))
}
