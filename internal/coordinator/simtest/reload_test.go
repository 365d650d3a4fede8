package simtest

import (
	"slices"
	"time"

	"github.com/gangd/gangd/internal/coordinator/msg"
	"github.com/gangd/gangd/internal/scheduler"
)

// reload temporarily gives some agents different scheduling rules, so that failovers also change the rules.
func (w *world) reload() {
	w.counts["reloads"]++
	changed := w.drawRules()
	for _, a := range w.agents {
		if w.rng.IntN(4) > 0 {
			a.reload(changed, 1+w.rng.IntN(8))
			w.after(w.between(time.Second, time.Minute), func() { a.reload(w.rules.Rules, w.rules.MaxOpening) })
		}
	}
}

func (w *world) drawRules() scheduler.Config {
	c := w.rules.Rules
	c.Tiers = slices.Clone(c.Tiers)
	c.Tiers[0].Priority = []int{150, 300}[w.rng.IntN(2)]
	c.Tiers[2].MinShare = float64(w.rng.IntN(3)) / 4
	c.Tiers[2].Protected = w.between(0, 10*time.Second)
	c.Tiers = c.Tiers[w.rng.IntN(4)/3:]
	c.Tenants = []scheduler.Tenant{{Name: "a", MaxGPUs: 4 << w.rng.IntN(4)}, {Name: "default", Weight: 3, Guaranteed: 16}}[:w.rng.IntN(3)]
	c.Models = []scheduler.Model{{Name: "ddim", Load: w.between(0, 20*time.Second)}}[:w.rng.IntN(2)]
	c.HalfLife = time.Duration(w.rng.IntN(3)) * time.Minute
	return c
}

// reload rewrites the agent's configuration file, and signals it.
func (a *agent) reload(rules scheduler.Config, maxOpening int) {
	base := a.w.rules
	a.settings = &msg.Reconfigure{
		Rules: rules, MaxOpening: maxOpening,
		Capacity: base.Capacity, MaxQueue: base.MaxQueue, ReadyTimeout: base.ReadyTimeout, BlobOutageTimeout: base.BlobOutageTimeout,
	}
	a.after(0, func() {
		if a.term != nil {
			a.term.observe(*a.settings)
		}
	})
}
