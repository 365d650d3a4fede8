package leader

import (
	"testing"
	"time"

	"github.com/gangd/gangd/gangd/client"
	"github.com/gangd/gangd/internal/coordinator/msg"
	"github.com/gangd/gangd/internal/coordinator/view"
	"github.com/gangd/gangd/internal/gang"
)

// startableWaits returns the waits of some gangs of the tenant acme, which all fit on free GPUs.
func startableWaits(reason client.WaitCode, ids ...gang.ID) view.Waits {
	group := view.WaitGroup{Workload: msg.Workload{Tier: "production", Tenant: "acme"}, Reason: reason}
	waits := view.Waits{Groups: map[view.WaitGroup]int{group: len(ids)}}
	for _, id := range ids {
		waits.Startable = append(waits.Startable, view.StartableGang{WaitGroup: group, ID: id})
	}
	return waits
}

func TestStartableWait_IsTimedForEachGang(t *testing.T) {
	m := NewMetrics()
	for minute, sample := range []struct {
		what        string
		waits       view.Waits
		wantGangs   float64
		wantSeconds float64
	}{
		{"a begins to wait", startableWaits(client.WaitBackoff, "a"), 1, 0},
		{"b begins to wait too", startableWaits(client.WaitBackoff, "a", "b"), 2, 60},
		{"their reason changes", startableWaits(client.WaitWeights, "a", "b"), 2, 120},
		{"a starts", startableWaits(client.WaitWeights, "b"), 1, 120},
		{"c replaces b", startableWaits(client.WaitWeights, "c"), 1, 0},
		{"b returns", startableWaits(client.WaitWeights, "b"), 1, 0},
		{"nothing waits", view.Waits{}, 0, 0},
	} {
		m.waits.sample(sample.waits, simStart.Add(time.Duration(minute)*time.Minute))
		for name, want := range map[string]float64{
			"gangd_waiting_gangs": sample.wantGangs, "gangd_startable_gangs": sample.wantGangs, "gangd_startable_wait_seconds": sample.wantSeconds,
		} {
			if got, present := sumByTenant(t, m, name)["acme"]; got != want || !present {
				t.Errorf("%s: %s is %v (present: %t), want %v", sample.what, name, got, present, want)
			}
		}
	}
}

func TestWaitingGangs_AreReportedOnlyByTheLeader(t *testing.T) {
	m := NewMetrics()
	core := queuedCore(t, 5)
	for range 2 { // the waits are sampled one pass after the other gauges
		m.observe(core.View())
	}
	if got := sumByTenant(t, m, "gangd_waiting_gangs")["default"]; got != 5 {
		t.Errorf("%v gangs wait, want one that is launching and four that are queued", got)
	}
	m.clearGauges()
	if got := sumByTenant(t, m, "gangd_waiting_gangs"); len(got) > 0 {
		t.Errorf("a follower reports %v", got)
	}
}
