package scheduler

import (
	"strings"
	"testing"
	"time"

	"github.com/gangd/gangd/internal/gang"
	"github.com/gangd/gangd/internal/gang/ganginfo"
	"github.com/gangd/gangd/internal/scheduler/protect"
)

// One gang holds the only node for a day. Another tenant's gang arrives later, and is explained a minute after that.
func TestExplainer_BlockerProtection(t *testing.T) {
	const day = 24 * time.Hour
	type setup struct {
		Config
		low     *Tier
		running Gang
		wanted  time.Duration // the pending gang's estimate
		age     time.Duration // the running gang's age when the pending gang is explained
	}
	for want, c := range map[ganginfo.Protection]struct {
		tier    string // the pending gang's tier
		change  func(*setup)
		expires time.Duration
	}{
		ganginfo.ProtectedPinned:    {"high", func(s *setup) { s.running.Spec.Pinned = true }, 0},
		ganginfo.ProtectedTier:      {"low", func(s *setup) { s.running.Spec.Tier = "high" }, 0},
		ganginfo.ProtectedGuarantee: {"high", func(s *setup) { s.Tenants = []Tenant{{Name: "red", Weight: 1, Guaranteed: 8}} }, 0},
		ganginfo.ProtectedMinShare:  {"high", func(s *setup) { s.low.MinShare = 1 }, 0},
		ganginfo.ProtectedStartup: {"high", func(s *setup) {
			s.low.ScaledProtection = false
			s.low.Protected = 20 * time.Minute
		}, 15 * time.Minute},
		ganginfo.ProtectedNoCheckpoint: {"low", func(s *setup) { s.running.Spec.Checkpoint.Every = 0 }, 0},
		ganginfo.ProtectedMinRun: {"low", func(s *setup) {
			s.running.Spec.GPUs = 4
			s.running.Spec.GPUsPerNode = 4
		}, 10 * time.Minute},
		ganginfo.ProtectedFairShare: {"low", func(s *setup) {
			s.age = time.Hour
			s.Tenants = []Tenant{{Name: "red", Weight: 3}}
		}, 0},
		ganginfo.ProtectedNoTurn: {"low", func(s *setup) {
			s.age = time.Hour
			s.wanted = day
		}, 0},
		ganginfo.ProtectedSameTenant: {"low", func(s *setup) { s.running.Spec.Tenant = "blue" }, 0},
	} {
		t.Run(string(want), func(t *testing.T) {
			h := scaledHarness(t, 0, false)
			s := setup{Config: h.e.state.Config, running: gangNeeding("running", "low", 8, gang.Need{}, day), wanted: time.Hour, age: 5 * time.Minute}
			s.Reclaim = ReclaimCheckpointed
			s.low = &s.Tiers[1]
			s.running.Spec.Tenant = "red"
			s.running.Spec.Checkpoint = &gang.Checkpoint{Every: time.Minute, Cost: 30 * time.Second}
			c.change(&s)
			h.e = New(s.Config)
			h.apply(NodeSet{benchNode("n-0", "l0")})

			h.submit(s.running)
			if rest := 8 - s.running.Spec.GPUs; rest > 0 {
				sibling := gangNeeding("sibling", "low", rest, gang.Need{}, 2*day)
				sibling.Spec.Tenant = "red"
				h.submit(sibling)
			}
			h.advance(s.age - time.Minute)
			blocked := gangNeeding("blocked", c.tier, 4, gang.Need{}, s.wanted)
			blocked.Spec.Tenant = "blue"
			h.submit(blocked)
			h.advance(time.Minute)

			got, _, _ := h.e.Explainer(h.now).Reason("blocked")
			blocker := ganginfo.Blocker{ID: "running", Protection: want, Explanation: protect.Explanations[want], ForMillis: c.expires.Milliseconds(), EndsInMillis: (day - s.age).Milliseconds()}
			if got.Blocker != blocker {
				t.Errorf("got %+v (%s), want %+v", got.Blocker, got.Code, blocker)
			}
		})
	}
}

func TestExplainer_NamesNoProtectionIfFairShareAllowsTheReclaim(t *testing.T) {
	const week = 7 * 24 * time.Hour
	h := newHarness(t, benchNode("n-0", "l0"))
	rules := h.e.Rules()
	rules.Reclaim = ReclaimCheckpointable
	h.apply(Reconfigure{rules})
	submit := func(id, tenant string, gpus int, checkpoint *gang.Checkpoint) {
		g := gangNeeding(id, "low", gpus, gang.Need{}, week)
		g.Spec.Tenant = tenant
		g.Spec.Checkpoint = checkpoint
		h.submit(g)
		h.advance(time.Hour)
	}
	submit("running-0", "red", 4, &gang.Checkpoint{Every: time.Minute})
	submit("running-1", "red", 4, &gang.Checkpoint{Every: time.Minute})
	submit("whole", "blue", 8, nil)
	submit("half", "blue", 4, nil) // It would delay the reservation of the gang "whole".
	for id, want := range map[gang.ID]ganginfo.Protection{"whole": ganginfo.ProtectedNoTurn, "half": ""} {
		if got, _, _ := h.e.Explainer(h.now).Reason(id); !h.e.IsPending(id) || got.Blocker.Protection != want {
			t.Errorf("%s: got %+v, want it pending with the protection %q", id, got.Blocker, want)
		}
	}
}

func TestExplainer_QualifiesAnUncertainStart(t *testing.T) {
	for estimate, want := range map[time.Duration]string{0: "exceeded it)", time.Hour: "0s", 24 * time.Hour: "(a rough forecast)"} {
		h := newHarness(t, benchNode("n-0", "l0"))
		h.submit(gangNeeding("running", "low", 8, gang.Need{}, estimate))
		h.submit(gangNeeding("blocked", "low", 8, gang.Need{}, time.Hour))
		if _, got, _, _ := h.e.Explainer(h.now).Explain("blocked"); !strings.HasSuffix(got, want) {
			t.Errorf("behind a gang with an estimate of %s, the reason has the wrong suffix: %s", estimate, got)
		}
	}
}
