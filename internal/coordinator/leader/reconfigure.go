package leader

import (
	"github.com/gangd/gangd/internal/coordinator"
	"github.com/gangd/gangd/internal/coordinator/msg"
)

// Reconfigure changes the settings of the current term, if any, and of later ones. They
// apply to every request made after it returns. Calls must not overlap.
func (l *Loop) Reconfigure(settings msg.Reconfigure) {
	l.cfg.Metrics.workloads.tenants.configure(settings.Rules.Tenants)
	l.mu.Lock()
	l.cfg.Core.Apply(settings)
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
