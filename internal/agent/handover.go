package agent

import (
	"context"
	"fmt"
	"time"

	"github.com/gangd/gangd/internal/agent/doctor"
	"github.com/gangd/gangd/internal/agent/handover"
	"github.com/gangd/gangd/internal/mailbox"
	"github.com/gangd/gangd/internal/retry"
)

// handOverInOutages makes this agent step down if it cannot use Nomad or the blob store, but another agent can. It
// runs until ctx ends.
func (a *agent) handOverInOutages(ctx context.Context) {
	var timer handover.Timer
	var previous handover.Outages
	for retry.Sleep(ctx, handover.Poll) == nil {
		outages := handover.Outages{BlobStore: a.storeMonitor.Err() != nil, Nomad: a.nomad.WatchFailing()}
		if outages != previous {
			mailbox.Notify(a.outagesChanged)
		}
		previous = outages
		var successors []handover.Outages
		if outages != (handover.Outages{}) && a.loop.Leading() {
			successors = successorOutages(a.otherStatuses(ctx), a.storeID.get())
		}
		if timer.Due(time.Now(), outages, successors) {
			a.loop.HandOver(fmt.Sprintf("this agent cannot use %s, but another agent can", outages))
		}
	}
}

// otherStatuses returns the statuses of the other live agents, or none if Consul fails.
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

// successorOutages returns the outages of the agents that use the same blob store.
func successorOutages(statuses []doctor.ConfigStatus, storeID string) (outages []handover.Outages) {
	for _, s := range statuses {
		if s.StoreID == storeID {
			outages = append(outages, handover.Outages{BlobStore: s.StoreError != "", Nomad: s.NomadUnreachable})
		}
	}
	return outages
}
