package leader

import (
	"maps"
	"slices"

	"github.com/gangd/gangd/internal/coordinator"
	"github.com/gangd/gangd/internal/scheduler"
)

// Reconfigure changes the settings of the current term, if any, and of later ones. They
// apply to every request made after it returns. Calls must not overlap.
func (l *Loop) Reconfigure(settings coordinator.Reconfigure) {
	l.cfg.Metrics.workloads.tenants.configure(settings.Rules.Tenants)
	l.mu.Lock()
	settings.ApplyTo(&l.cfg.Core)
	t := l.term
	l.mu.Unlock()
	if t == nil {
		return
	}
	select {
	case t.requests <- settings:
	case <-t.ctx.Done():
	}
}

func (l *Loop) coreConfig() coordinator.Config {
	l.mu.Lock()
	defer l.mu.Unlock()
	return l.cfg.Core
}

// refreshMinWarm updates remembered models to the configured min_warm.
func refreshMinWarm(models map[string]coordinator.MinWarm, configured []scheduler.Model) {
	for name, m := range models {
		m.Lanes = 0
		if i := slices.IndexFunc(configured, func(c scheduler.Model) bool { return c.Name == name }); i >= 0 {
			m.Lanes = configured[i].MinWarm
		}
		models[name] = m
	}
	maps.DeleteFunc(models, func(_ string, m coordinator.MinWarm) bool { return m.Lanes == 0 })
}
