package e2e

import (
	"testing"

	"github.com/gangd/gangd/gangd/client"
	"github.com/gangd/gangd/internal/gang"
)

// testReservedNodes reserves the only node while it runs one gang that saves and one that cannot.
func testReservedNodes(t *testing.T, c *testCluster) {
	t.Cleanup(c.cancelAll)
	t.Cleanup(func() { _, _ = c.tryRun("gangd", "maintenance", "paper", "-delete") }) // the window is already deleted unless the test failed
	other := func(name string, attributes ...string) gang.ID {
		attributes = append(attributes, `tenant = "others"`, `tier = "interactive"`, worthPreempting)
		return c.submit(gangFile(name, shape(4, 4, attributes...), longParams))
	}
	saves := other("saves", `checkpoint { every = "1h" }`)
	unsaved := other("unsaved")
	c.awaitState(saves, waitTimeout, gang.Running)
	c.awaitState(unsaved, waitTimeout, gang.Running)
	c.awaitPreemptible(saves)

	planned := c.run("gangd", "maintenance", "paper", "-node", "client-0", "-from", "10s", "-until", "1h", "-tenant", "lab")
	c.requireContains(planned, "in the way of paper", string(unsaved), "it loses its work")
	t.Logf("gangd maintenance\n%s", planned)
	c.eventually(waitTimeout, "the gang that saves has left, and borrows the idle GPUs", func() string {
		s := c.status(saves)
		return missingUnless(s.Attempt == 2 && s.State == gang.Running, "attempt %d is %s: %s", s.Attempt, s.State, s.Reason)
	})
	if a := c.status(saves).Attempts[0]; a.Cause != "reserved" || a.SavedStep == 0 {
		t.Errorf("the first attempt is %+v, want it saved and stopped for the window", a)
	}
	if s := c.status(unsaved); s.Attempt != 1 || s.State != gang.Running {
		t.Errorf("attempt %d of the gang that cannot save is %s, want the first to run until its GPUs are needed", s.Attempt, s.State)
	}

	c.requireContains(c.run("gangd", "nodes"), "Reserved for", "lab")

	paper := c.submit(gangFile("paper", shape(8, 8, `tenant = "lab"`, `tier = "background"`), briefParams))
	if s := c.awaitState(paper, waitTimeout, gang.Succeeded); s.Attempt != 1 {
		t.Errorf("the admitted gang took %d attempts, want 1", s.Attempt)
	}
	c.eventually(waitTimeout, "the gang that cannot save waits for the window to end", func() string {
		explanation := c.explain(unsaved)
		return missingUnless(explanation.Code == client.WaitReservedNodes, "%s, %s: %s", explanation.State, explanation.Code, explanation.Reason)
	})
	text := c.run("gangd", "explain", string(unsaved))
	c.requireContains(text, "are reserved for other tenants for another", string(paper))
	t.Logf("gangd explain\n%s\ngangd status\n%s", text, c.run("gangd", "status", string(saves)))

	c.run("gangd", "maintenance", "paper", "-delete")
	c.awaitState(unsaved, waitTimeout, gang.Running)
	c.cancel(saves)
	c.cancel(unsaved)
	c.awaitIdle(waitTimeout)
}
