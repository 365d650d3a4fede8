package e2e

import (
	"fmt"

	"github.com/gangd/gangd/internal/gang"
)

// testMovesAndReclaims starts with a small gang on each of two nodes. One is moved for a wide gang of the same
// tenant. The other is preempted for a second tenant, whose gang renders the same video undisturbed.
func (c *testCluster) testMovesAndReclaims() {
	c.configOf("gangd-0").reload(`fairness { min_run = "1s" }`)
	// A first attempt takes 900 ms per step, so it outlasts the wait for the moved gang.
	const params = smallParams + "seed = 6\nsampler = \"dpmpp_2m_sde\"\nsteps = 140\n"
	victim := func(name, nodes string) gang.ID {
		return c.submit(gangFile(name, shape(2, 2, `tenant = "first"`, worthPreempting, `checkpoint { every = "1h" }`, nodes),
			params+"slow = { all = true, step = 1, attempt = 1, ms = 900 }"))
	}
	moved := victim("moved", "")
	otherNode := map[string]string{"client-0": "client-1", "client-1": "client-0"}[c.awaitState(moved, waitTimeout, gang.Launching, gang.Running).Lanes[0].NodeName]
	reclaimed := victim("reclaimed", fmt.Sprintf("nodes = [%q]", otherNode))
	wide := c.submit(gangFile("wide", shape(8, 8, `tenant = "first"`, worthPreempting), longParams))
	c.awaitState(moved, 2*waitTimeout, gang.Succeeded)

	newcomer := c.submit(gangFile("newcomer", shape(8, 8, `tenant = "second"`), params))
	c.requireSameVideos([]gang.ID{newcomer, moved, reclaimed})
	for id, want := range map[gang.ID]gang.Attempt{moved: {Cause: "moved", For: wide}, reclaimed: {Cause: "preempted", For: newcomer}} {
		if s := c.status(id); s.Attempt != 2 || s.Attempts[0].Cause != want.Cause || s.Attempts[0].For != want.For || s.Attempts[0].SavedStep == 0 {
			c.t.Errorf("the attempts of %s are %+v, want it %s for %s, and resumed", id, s.Attempts, want.Cause, want.For)
		}
	}
	c.requireContains(c.run("gangd", "status", string(reclaimed)), "another tenant's share")
	c.run("gangd", "cancel", string(wide))
}
