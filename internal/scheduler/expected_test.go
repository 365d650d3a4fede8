package scheduler

import (
	"math"
	"strconv"
	"strings"
	"testing"
	"time"

	"github.com/gangd/gangd/gangd/client"
	"github.com/gangd/gangd/internal/scheduler/fairshare"
)

func TestDivide_WeightedMaxMinShares(t *testing.T) {
	for _, c := range []struct {
		name    string
		gpus    int
		tenants []client.TenantShare
		want    []float64
	}{
		{"an unused share goes to the other tenants", 100, []client.TenantShare{{Weight: 1, Wanted: 10}, {Weight: 1, Wanted: 500}, {Weight: 2, Running: 400}}, []float64{10, 30, 60}},
		{"every demand fits", 100, []client.TenantShare{{Weight: 1, Running: 10, Wanted: 10}, {Weight: 5, Wanted: 30}}, []float64{20, 30}},
		{"max_gpus limits a share", 100, []client.TenantShare{{Weight: 3, Wanted: 900, MaxGPUs: 20}, {Weight: 1, Wanted: 900}}, []float64{20, 80}},
		{"no usable GPUs", 0, []client.TenantShare{{Weight: 1, Wanted: 3}}, []float64{0}},
	} {
		ledger := fairshare.NewLedger(nil, nil, 0)
		var accounts []*fairshare.Account
		var demands []float64
		for i, row := range c.tenants {
			a := ledger.Account(strconv.Itoa(i))
			a.Weight = row.Weight
			a.MaxGPUs = row.MaxGPUs
			accounts = append(accounts, a)
			demands = append(demands, float64(row.Running+row.Wanted))
		}
		shares := fairshare.Divide(accounts, demands, float64(c.gpus), make(map[*fairshare.Account]float64))
		for i, want := range c.want {
			if got := shares[i]; math.Abs(got-want) > 1e-9 {
				t.Errorf("%s: tenant %d is entitled to %f, want %f", c.name, i, got, want)
			}
		}
	}
}

func TestShares_ReportTiersTenantsAndExpectedTimes(t *testing.T) {
	now := time.Unix(1_800_000_000, 0)
	big := testGang("big", 2, 8)
	held := testGang("held", 3, 8)
	big.Spec.Tenant = "b"
	held.Held = true
	e := newTestEngine(t, now, Submit{testGang("small", 1, 2)}, Submit{big}, Submit{held})
	s := e.Shares(now)
	if s.Capacity != 8 || s.Running != 2 || s.Free != 6 || len(s.Tenants) != 2 {
		t.Fatalf("Shares() = %+v, want 2 of 8 GPUs running and 2 tenants", s)
	}
	a, b := s.Tenants[0], s.Tenants[1]
	if a.Running != 2 || a.Waiting != 0 || b.Waiting != 1 || b.Wanted != 8 || a.Entitled != 2 || b.Entitled != 6 {
		t.Errorf("tenant shares are %+v and %+v, want 2 GPUs running for the first and 8 requested by the second", a, b)
	}
	if top := s.Tiers[0]; top.Name != "production" || top.Running != 2 || top.Waiting != 1 || top.Wanted != 8 {
		t.Errorf("the top tier is %+v, want production with 2 GPUs running and 8 requested", top)
	}
	starts, _, _ := e.ExpectedTimes("big", now)
	_, ends, _ := e.ExpectedTimes("small", now)
	if !starts.Equal(now.Add(time.Hour)) || !ends.Equal(starts) {
		t.Errorf("big starts at %s and small ends at %s, want both in an hour", starts, ends)
	}
	if ahead, waiting := e.Explainer(now).Ahead("held", 5); waiting != 2 || len(ahead) != 1 || ahead[0].ID != "big" || ahead[0].Code != client.WaitCapacity {
		t.Errorf("%d gangs are pending and %+v are ahead, want 2 and only big", waiting, ahead)
	}
}

// In a quiet cluster, time passes without events. Queries must answer for the current time, not the time of the last event.
func TestQueries_UseTheCurrentTime(t *testing.T) {
	now := time.Unix(1_800_000_000, 0)
	e := New(Config{Tiers: []Tier{{Name: "production", Protected: time.Minute}}, HalfLife: time.Hour})
	for _, ev := range []Event{NodeSet{testNode()}, Submit{testGang("runs", 1, 8)}, Submit{testGang("waits", 2, 8)}} {
		if _, err := e.Apply(ev, now); err != nil {
			t.Fatal(err)
		}
	}
	later := now.Add(30 * time.Minute)
	for _, c := range []struct {
		at        time.Time
		protected bool
		past      float64
		says      string
	}{{now, true, 0, "expected to start in 1h0m0s"}, {later, false, 8 * (1 - math.Exp2(-0.5)), "expected to start in 30m0s"}} {
		if _, _, protected := e.ExpectedTimes("runs", c.at); protected.IsZero() == c.protected {
			t.Errorf("at %s, the gang has the unexpected protection end %s", c.at, protected)
		}
		if past := e.Shares(c.at).Tenants[0].Past; math.Abs(past-c.past) > 1e-9 {
			t.Errorf("at %s, the tenant's past usage is %f, want %f", c.at, past, c.past)
		}
		if _, reason, _, _ := e.Explainer(c.at).Explain("waits"); !strings.Contains(reason, c.says) {
			t.Errorf("at %s, the reason has the wrong expected start: %s", c.at, reason)
		}
	}
}
