package coordinator

import (
	"errors"
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/gangd/gangd/internal/coordinator/msg"
	"github.com/gangd/gangd/internal/gang"
	"github.com/gangd/gangd/internal/policy"
)

func (w *world) update(id gang.ID, u gang.Update) error {
	return w.requestErr(msg.UpdateRequest{ID: id, Update: u, Reply: 901})
}

func TestUpdate_TierOfQueuedGangs(t *testing.T) {
	w := policyWorld(t, policy.Rules{Tiers: map[string]policy.Tier{"production": {MaxRun: time.Hour}}})
	running, _ := w.startGang(2, tierSpec("background", 24, 8))
	spec := tierSpec("background", 24, 8)
	spec.Array = "0-1"
	spec.MaxRun = 2 * time.Hour
	elements := w.trySubmit(spec).Statuses
	array := elements[0].Array.ID
	for _, refused := range []gang.Update{{Tier: "production"}, {Tier: "unknown"}, {Estimate: new(-time.Second)}} {
		if err := w.update(array, refused); !errors.As(err, new(*gang.RefusedError)) || w.core.gangs.Get(elements[0].ID).Tier() != "background" {
			t.Errorf("%+v: %v", refused, err)
		}
	}
	if err := w.update(running, gang.Update{Tier: "production"}); !errors.Is(err, gang.ErrNotWaiting) {
		t.Errorf("changing the tier of a running gang returned %v, want ErrNotWaiting", err)
	}
	w.must(w.update(array, gang.Update{Tier: "production", MaxRun: new(time.Duration(0))}))
	w.await(elements[0].ID, gang.Running) // by preemption
	w.failOver()
	if g := w.core.View().Gang(elements[1].ID); g.Tier != "production" || g.Spec.Tier != "production" || g.Spec.MaxRun != time.Hour {
		t.Errorf("after a failover: %+v", g.Spec)
	}
}

func TestUpdate_TakesTheNewTiersDefaultAndCountsAsASubmission(t *testing.T) {
	w := policyWorld(t, policy.Rules{
		Tiers:    map[string]policy.Tier{"production": {MaxRun: time.Hour}, "background": {MaxRun: 9 * time.Hour}},
		Defaults: policy.Tenant{SubmissionsPerMinute: 3},
	})
	w.startGang(2, simSpec(24, 8))
	id := w.submit(tierSpec("background", 24, 8))
	w.must(w.update(id, gang.Update{Tier: "production"}))
	if w.core.View().Gang(id).Spec.MaxRun != time.Hour {
		t.Errorf("max_run is %s", w.core.View().Gang(id).Spec.MaxRun)
	}
	if err := w.update(id, gang.Update{Tier: "background"}); !errors.As(err, new(*gang.RateLimitError)) {
		t.Errorf("the fourth request returned %v, want a RateLimitError", err)
	}
}

func TestUpdate_MaxRunOfARunningGang(t *testing.T) {
	w := policyWorld(t, policy.Rules{})
	spec := simSpec(8, 8)
	spec.MaxRun = 10 * time.Second
	id, keepers := w.startGang(2, spec)
	w.tickFor(5 * time.Second)
	if err := w.update(id, gang.Update{MaxRun: new(time.Second)}); !errors.As(err, new(*gang.RefusedError)) {
		t.Errorf("setting a max_run that has passed returned %v, want a refusal", err)
	}
	w.must(w.update(id, gang.Update{MaxRun: new(30 * time.Second)}))
	if keepers[0].maxRun != 30*time.Second {
		t.Errorf("the keeper has max_run %s", keepers[0].maxRun)
	}
	keepers[0].maxRun = 0 // as if the order was lost
	w.failOver()
	w.await(id, gang.Failed)
	if r := w.core.gangs.Get(id).Record(); r.Attempt != 1 || r.RunMillis < 30_000 || keepers[0].maxRun != 30*time.Second || !strings.Contains(r.Why, "30s") {
		t.Errorf("keeper %s, gang %s", keepers[0].maxRun, fmt.Sprint(r))
	}
	if err := w.update(id, gang.Update{MaxRun: new(time.Hour)}); !errors.Is(err, gang.ErrTerminal) {
		t.Errorf("updating a finished gang returned %v, want ErrTerminal", err)
	}
}

func TestUpdate_EstimateDoesNotApplyNewerLimits(t *testing.T) {
	w := policyWorld(t, policy.Rules{})
	id, _ := w.startGang(2, simSpec(8, 8))
	w.setPolicy(policy.Rules{Tiers: map[string]policy.Tier{"production": {MaxRun: time.Minute}}})
	w.must(w.update(id, gang.Update{Estimate: new(5 * time.Hour)}))
	w.send(msg.Tick{})
	o := w.core.View().Explain(id)
	if run := time.Duration(o.Ends-o.Times.Started) * time.Millisecond; !isAbout(run, 5*time.Hour) || o.Spec.MaxRun != 0 {
		t.Errorf("expected run time %s, max_run %s", run, o.Spec.MaxRun)
	}
}
