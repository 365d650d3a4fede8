package agent

import (
	"context"
	"time"

	"github.com/hashicorp/go-hclog"

	"github.com/gangd/gangd/internal/agent/doctor"
	"github.com/gangd/gangd/internal/mailbox"
	"github.com/gangd/gangd/internal/retry"
)

const (
	handoverPoll = 5 * time.Second
	// firstHandoverWait lets the other agents notice and publish an outage that affects them too.
	firstHandoverWait = 15 * time.Second
)

// monitorStore logs and publishes outages of the blob store, until ctx ends.
func (a *agent) monitorStore(ctx context.Context, log hclog.Logger) {
	a.storeMonitor.Run(ctx, func(err error) {
		if err != nil {
			log.Error("blob store outage", "error", err)
		} else {
			log.Info("the blob store is available again")
		}
		mailbox.Notify(a.storeChanged)
	})
}

// yieldWithoutStore ends this agent's terms while only other agents have the store, until ctx ends.
func (a *agent) yieldWithoutStore(ctx context.Context) {
	var h handover
	for retry.Sleep(ctx, handoverPoll) == nil {
		if a.storeMonitor.Err() == nil {
			h = handover{}
		} else if h.due(time.Now(), a.loop.Leading() && anyHasStore(a.otherStatuses(ctx), a.version, a.storeID.get())) {
			a.loop.HandOver("the blob store is unavailable here, but not on another agent")
		}
	}
}

// otherStatuses returns those of the other live agents, or none if Consul fails.
func (a *agent) otherStatuses(ctx context.Context) (others []doctor.ConfigStatus) {
	agents, _ := a.store.Agents(ctx)
	statuses, _, _ := loadStatuses(ctx, a.store)
	for name, status := range statuses {
		if name != a.cfg.Name && agents[name].Alive {
			others = append(others, status)
		}
	}
	return others
}

// anyHasStore trusts only this version, because earlier ones report no error for a hung store.
func anyHasStore(statuses []doctor.ConfigStatus, version, storeID string) bool {
	for _, s := range statuses {
		if s.StoreError == "" && s.Version == version && s.StoreID == storeID {
			return true
		}
	}
	return false
}

// handover times the handovers of one outage. The wait doubles after each, so that leadership
// does not flap if the agent that has the store cannot lead.
type handover struct {
	since time.Time
	count int
}

// due reports whether a handover has been useful without interruption for long enough.
func (h *handover) due(now time.Time, useful bool) bool {
	switch {
	case !useful:
		h.since = time.Time{}
	case h.since.IsZero():
		h.since = now
	case now.Sub(h.since) >= firstHandoverWait<<h.count:
		h.since, h.count = time.Time{}, h.count+1
		return true
	}
	return false
}
