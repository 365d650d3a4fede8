package e2e

import (
	"fmt"
	"os/exec"
	osuser "os/user"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"github.com/gangd/gangd/internal/gang"
	"github.com/gangd/gangd/internal/gang/ganginfo"
)

// slowToStop is the params of a long gang that responds to a stop as slowly as Wan 14B does on one H100.
const slowToStop = "steps = 100000\nqueued_seconds = 4\n"

// ownUser returns the variable that runs a shipped template as the current user, so that it can use the checkout and
// the test's private directories.
func ownUser(t testing.TB) string {
	current, err := osuser.Current()
	must(t, err)
	return "user=" + current.Username
}

// registerGPULikeRunner registers the diffusers template with testdata/gpu_like_runner.py, and otherwise its defaults.
func (c *testCluster) registerGPULikeRunner(flags ...string) {
	python, err := exec.LookPath("python3")
	must(c.t, err)
	script := filepath.Join(c.root, "e2e/testdata/gpu_like_runner.py")
	env := fmt.Sprintf(`env={PYTHONPATH=%q, PYTHONDONTWRITEBYTECODE="1"}`, c.gangrunSources())
	run := slices.Concat([]string{"job", "run", "-var", env, "-var", ownUser(c.t)}, flags)
	c.run("nomad", slices.Concat(run, []string{
		"-var", "command=" + python, "-var", fmt.Sprintf("args=[%q]", script), "jobspecs/diffusers/diffusers.nomad.hcl"})...)
}

// testNCCLErrors checks the outcome of a gang on two nodes after each kind of error.
func testNCCLErrors(t *testing.T, c *testCluster) {
	c.registerGPULikeRunner()
	for _, want := range []struct {
		name, params string
		state        gang.State
		attempts     int
		class        string
	}{
		{"a network error restarts the gang", "error = \"network\"\nfailing_attempts = 1", gang.Succeeded, 2, "peer_lost"},
		{"restarts are limited", "error = \"network\"\nfailing_attempts = 99", gang.Failed, 2, "peer_lost"},
		{"the program's own error fails it", "error = \"misuse\"\nfailing_attempts = 1", gang.Failed, 1, "internal"},
	} {
		t.Run(want.name, func(t *testing.T) {
			c := c.with(t)
			id := c.submitForTest(withTemplate("diffusers", gangFile("nccl", shape(16, 8, "infra_retries = 1"), want.params)))
			got := c.awaitState(id, waitTimeout, gang.Succeeded, gang.Failed)
			if got.State != want.state || got.Attempt != want.attempts || !strings.Contains(got.Attempts[0].Why, want.class) {
				t.Errorf("the gang is %s after the attempts %+v; want %s in attempt %d, after %s", got.State, got.Attempts, want.state, want.attempts, want.class)
			}
		})
	}
	c.awaitIdle(laneIdle + waitTimeout)
}

// testSlowStops checks that the shipped diffusers template keeps the processes of ranks that take seconds to stop.
func testSlowStops(t *testing.T, c *testCluster) {
	submit := func(c *testCluster, tier, params string) gang.ID {
		attributes := shape(8, 8, fmt.Sprintf("tier = %q", tier), worthPreempting)
		return c.submitForTest(withTemplate("diffusers", gangFile("video", attributes, params)))
	}
	requireSameLane := func(c *testCluster, first ganginfo.Status, next gang.ID) {
		got := c.awaitState(next, waitTimeout, gang.Succeeded)
		if got.Members[0].Lane != first.Members[0].Lane {
			c.t.Errorf("the next gang ran in lane %s, want %s", got.Members[0].Lane, first.Members[0].Lane)
		}
	}
	cancelKeepsLane := func(c *testCluster, params string) {
		first := c.awaitFirstStep(submit(c, "production", params))
		if state := c.cancelAndVerify(first.ID); state != gang.Cancelled {
			c.t.Fatalf("the cancelled gang is %s", state)
		}
		requireSameLane(c, first, submit(c, "production", ""))
	}

	c.registerGPULikeRunner()
	t.Run("a cancel", func(t *testing.T) { cancelKeepsLane(c.with(t), slowToStop) })
	t.Run("a preemption", func(t *testing.T) {
		c := c.with(t)
		victim := c.awaitFirstStep(submit(c, "background", slowToStop))
		c.awaitPreemptible(victim.ID)
		requireSameLane(c, victim, submit(c, "interactive", ""))
	})
	t.Run("a quick stop does not wait for stop_timeout", func(t *testing.T) {
		c := c.with(t)
		c.registerGPULikeRunner("-var", "stop_timeout=10m") // longer than the test waits
		cancelKeepsLane(c, "steps = 100000")
	})
	c.awaitIdle(laneIdle + waitTimeout)
}
