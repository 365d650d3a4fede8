package scheduler

import (
	"slices"
	"testing"
	"time"

	"github.com/gangd/gangd/internal/scheduler/stage/order"
)

// twoTenants returns an engine in which a gang of tenant b holds half of the node for an hour, and a wide gang of
// tenant a waits for all of it.
func twoTenants(t *testing.T, now time.Time) *Engine {
	t.Helper()
	runs := testGang("runs", 1, 4)
	runs.Spec.Tenant = "b"
	e := newTestEngine(t, now, Submit{runs}, Submit{testGang("wide", 2, 8)})
	if start := e.state.Queue.ByID["wide"].Promise.Start; !start.Equal(now.Add(time.Hour)) {
		t.Fatalf("the wide gang reserved a start at %s, want one in an hour", start)
	}
	return e
}

// movesWide reports whether the decisions move the wide gang's reservation.
func movesWide(out []Decision) bool {
	return slices.ContainsFunc(out, func(d Decision) bool { r, ok := d.(Reserve); return ok && r.ID == "wide" })
}

// A tenant's backfill past its own gang does not put that gang behind the gangs of other tenants.
func TestPosition_KeptDespiteOwnTenantsBackfill(t *testing.T) {
	now := time.Unix(1_800_000_000, 0)
	e := twoTenants(t, now)
	out, err := e.Apply(Submit{testGang("small", 3, 4)}, now)
	if start, ok := out[0].(Start); err != nil || !ok || start.ID != "small" {
		t.Fatalf("decided %+v, %v", out, err)
	}
	e.state.Ledger.Accounts()["b"].Weight = 2
	other := testGang("other", 4, 8) // This gang's tenant now has the lower usage per weight.
	other.Spec.Tenant = "b"
	out, err = e.Apply(Submit{other}, now)
	if err != nil || movesWide(out) {
		t.Errorf("decided %+v, %v", out, err)
	}
}

// A gang that has been the first blocked gang for 5 minutes in total stays first, even if other gangs were first in between.
func TestPosition_TimeAsFirstBlockedGangAccumulates(t *testing.T) {
	now := time.Unix(1_800_000_000, 0)
	e := twoTenants(t, now)
	led := time.Duration(0)
	for i := range 4 {
		now = now.Add(2 * time.Minute)
		led += 2 * time.Minute
		newcomer := testGang("newcomer", uint64(10+i), 8)
		newcomer.Spec.Tenant = "c"
		e.state.Ledger.Account("a").Past = 1
		e.state.Ledger.Account("c").Past = 0
		out, err := e.Apply(Submit{newcomer}, now)
		if moved := movesWide(out); err != nil || moved != (led < order.StickyAfter) {
			t.Errorf("after %s as the first blocked gang: decided %+v, %v", led, out, err)
		}
		if _, err := e.Apply(Withdraw{"newcomer"}, now.Add(time.Minute)); err != nil {
			t.Fatal(err)
		}
		now = now.Add(time.Minute)
	}
}
