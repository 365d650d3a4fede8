package e2e

import (
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/gangd/gangd/gangd/client"
	"github.com/gangd/gangd/internal/gang"
)

// testPreemptionAcrossTenants checks, through the Go client on a single node, that neither side of a preemption
// learns of the other's gang.
func testPreemptionAcrossTenants(t *testing.T, c *testCluster) {
	ctx := t.Context()
	submit := func(tenant, tier, params string) (*client.Client, client.Gang) {
		c.run("gangd", "token", "create", "-tenant", tenant, "-out", filepath.Join(c.dir, tenant))
		as := c.clientAs(tenant)
		accepted, err := as.SubmitFile(ctx, []byte(gangFile(tenant, shape(8, 8, `tier = "`+tier+`"`, worthPreempting), params)))
		must(t, err)
		return as, accepted.Gangs[0]
	}
	requireHidden := func(g client.Gang, other string) {
		if body := string(gang.Encode(g)); strings.Contains(body, other) {
			t.Errorf("%s is visible in %s", other, body)
		}
	}

	batch, victim := submit("batchco", "background", pacedParams(20*time.Second))
	c.awaitState(gang.ID(victim.ID), waitTimeout, gang.Running)
	c.awaitPreemptible(gang.ID(victim.ID))
	chat, preemptor := submit("chatco", "interactive", briefParams)
	if preemptor.Wait == nil || preemptor.Wait.Code != client.WaitVictims {
		t.Errorf("the preemptor was accepted with wait reason %+v, want WaitVictims", preemptor.Wait)
	}
	requireHidden(preemptor, "batchco")
	preemptor, err := chat.Wait(ctx, preemptor.ID)
	if err != nil || preemptor.State != client.Succeeded {
		t.Fatalf("the preemptor is %s: %v", preemptor.State, err)
	}

	victim, err = batch.Cancel(ctx, victim.ID)
	must(t, err)
	requireHidden(victim, "chatco")
	if s := c.awaitState(gang.ID(victim.ID), waitTimeout, gang.Cancelled); string(s.Attempts[0].For) != preemptor.ID {
		t.Errorf("an operator sees the attempt as %+v, want it to name the preemptor", s.Attempts[0])
	}
}
