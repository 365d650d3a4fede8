package scheduler

import (
	"errors"
	"fmt"
	"maps"
	"slices"
	"strings"
	"testing"
	"time"

	"pgregory.net/rapid"

	"github.com/gangd/gangd/internal/gang"
	"github.com/gangd/gangd/internal/scheduler/fairshare"
	"github.com/gangd/gangd/internal/sim/soak"
)

// gangOfTenant returns a gang of an unconfigured tenant.
func gangOfTenant(tenant string, seq uint64) Gang {
	g := testGang(gang.ID("of-"+tenant), seq, 8)
	g.Spec.Tenant = tenant
	return g
}

// An unconfigured tenant's account is kept for as long as its past usage counts.
func TestTenants_PrunedOnceUsageHasDecayed(t *testing.T) {
	for _, c := range []struct{ halfLife, until time.Duration }{
		{0, 0},
		{time.Minute, 12 * time.Minute}, // The past usage is 4 GPUs when the gang ends, and 2^-12 of that is negligible.
	} {
		now := time.Unix(1_800_000_000, 0)
		e := New(Config{Tiers: []Tier{{Name: "production"}}, Tenants: []Tenant{{Name: "named"}}, HalfLife: c.halfLife})
		twin := e
		apply := func(ev Event) {
			t.Helper()
			_, err := e.Apply(ev, now)
			if _, again := twin.Apply(ev, now); twin != e && again != nil || err != nil {
				t.Fatal(err, again)
			}
		}
		tenants := func() string { return strings.Join(slices.Sorted(maps.Keys(e.state.Ledger.Accounts())), " ") }
		_, _ = e.Apply(NodeSet{testNode()}, now)
		_, _ = e.Apply(Submit{gangOfTenant("x", 1)}, now)
		_, _ = e.Apply(Submit{gangOfTenant("y", 2)}, now)
		twin = restoredEngine(t, e, e.state.Config)
		if got := tenants(); got != "named x y" {
			t.Fatalf("with one gang running and one pending, the tenants are %q, want named, x and y", got)
		}
		apply(Withdraw{"of-y"})
		if got := tenants(); got != "named x" {
			t.Errorf("after y withdrew its only gang, the tenants are %q, want named and x", got)
		}
		now = now.Add(time.Minute)
		apply(Release{Seat{ID: "of-x", Attempt: 1, Member: 0}})
		ended := now
		twin = restoredEngine(t, e, e.state.Config)
		for e.state.Ledger.Accounts()["x"] != nil && now.Before(ended.Add(time.Hour)) {
			now = now.Add(time.Minute)
			apply(Tick{})
			if one, other := e.Snapshot().Tenants, twin.Snapshot().Tenants; !slices.Equal(one, other) {
				t.Fatalf("the engine has the tenants %v, but the restored engine has %v", one, other)
			}
		}
		if got := now.Sub(ended); tenants() != "named" || got != c.until {
			t.Errorf("half-life %s: %s after the gang ended, the tenants are %q, want only named after %s", c.halfLife, got, tenants(), c.until)
		}
	}
}

// A refused gang leaves no account behind, and the number of unconfigured tenants is limited.
func TestTenants_UnconfiguredAreLimited(t *testing.T) {
	now := time.Unix(1_800_000_000, 0)
	e := newTestEngine(t, now)
	large := gangOfTenant("large", 1)
	large.Spec.GPUs = 16
	if _, err := e.Apply(Submit{large}, now); err == nil || len(e.state.Ledger.Accounts()) > 0 {
		t.Fatalf("Submit returned %v and left %d accounts, want a refusal and none", err, len(e.state.Ledger.Accounts()))
	}
	if _, err := e.Check(*gangOfTenant("checked", 1).Spec); err != nil || len(e.state.Ledger.Accounts()) > 0 {
		t.Fatalf("Check returned %v and left %d accounts, want no error and none", err, len(e.state.Ledger.Accounts()))
	}
	var all Together
	for i := range fairshare.MaxUnconfigured {
		all = append(all, Submit{gangOfTenant(fmt.Sprint("t", i), uint64(i+1))})
	}
	if _, err := e.Apply(all, now); err != nil {
		t.Fatal(err)
	}
	refused := new(gang.RefusedError)
	_, err := e.Apply(Submit{gangOfTenant("more", fairshare.MaxUnconfigured+1)}, now)
	if want := `"more" has no tenant block, and 1000 unconfigured tenants are already active (limit 1000); add a block`; !errors.As(err, &refused) ||
		refused.Field != "tenant" || !strings.Contains(err.Error(), want) {
		t.Errorf("submitting for a tenant beyond the limit returned %v, want a refusal", err)
	}
	again := gangOfTenant("t7", fairshare.MaxUnconfigured+2)
	again.ID = "again"
	accepted := gangOfTenant("accepted", fairshare.MaxUnconfigured+3)
	accepted.Accepted = true
	for _, g := range []Gang{again, accepted} {
		if _, err := e.Apply(Submit{g}, now); err != nil {
			t.Errorf("%s of %s: %v", g.ID, g.Spec.Tenant, err)
		}
	}
	if len(e.state.Ledger.Accounts()) != fairshare.MaxUnconfigured+1 {
		t.Errorf("the ledger has %d tenants, want one more than the limit", len(e.state.Ledger.Accounts()))
	}
}

// A tenant with recent usage counts towards the limit until that usage has decayed, even if the engine has had no event since.
func TestTenants_DecayedDoNotCountTowardsTheLimit(t *testing.T) {
	now := time.Unix(1_800_000_000, 0)
	e := New(Config{Tiers: []Tier{{Name: "production"}}, HalfLife: time.Minute})
	all := Together{NodeSet{testNode()}}
	for i := range fairshare.MaxUnconfigured {
		all = append(all, Past{fmt.Sprint("t", i), 1})
	}
	if _, err := e.Apply(all, now); err != nil {
		t.Fatal(err)
	}
	if err := e.CheckTenants(now, "x", "y"); err == nil || !strings.HasPrefix(err.Error(), `tenant: "x" and 1 more have no tenant block`) {
		t.Errorf("before any decay, CheckTenants returned %v, want a refusal", err)
	}
	now = now.Add(10 * time.Minute)
	if err := e.CheckTenants(now, "x", "y"); err != nil {
		t.Errorf("ten half-lives later, CheckTenants returned %v, want no error", err)
	}
	if _, err := e.Apply(Submit{gangOfTenant("x", 1)}, now); err != nil || len(e.state.Ledger.Accounts()) != 1 {
		t.Errorf("ten half-lives later, Submit returned %v and left %d tenants, want no error and 1", err, len(e.state.Ledger.Accounts()))
	}
}

// Pruning a tenant changes no decision. An engine that has all tenants configured, and so keeps them, decides the same.
func TestTenants_PruningChangesNoDecision(t *testing.T) {
	soak.Check(t, 20_000, func(t *rapid.T) int {
		fz := newFuzzer(t)
		fz.cfg.HalfLife = 0 // Even negligible past usage may break a tie.
		fz.e = New(fz.cfg)
		for range 4 {
			fz.Node(t)
		}
		t.Repeat(rapid.StateMachineActions(uncheckedFuzzer{fz}))
		named := fz.cfg
		named.Tenants = append(slices.Clone(named.Tenants), Tenant{Name: "d"}, Tenant{Name: "e"})
		var e, keeps *Engine
		for i, timed := range fz.events {
			if i == 0 || timed.failover {
				e = New(fz.cfg)
				keeps = New(named)
			}
			one, refused := e.Apply(timed.ev, timed.at)
			other, refusedToo := keeps.Apply(timed.ev, timed.at)
			if a, b := fmt.Sprintf("%+v %v", one, refused), fmt.Sprintf("%+v %v", other, refusedToo); a != b {
				t.Fatalf("the engine decided %s\nwith all tenants kept, it decided %s\n%s", a, b, fz.history())
			}
		}
		return fz.eventCount
	})
}
