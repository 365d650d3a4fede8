package agent

import (
	"context"

	"github.com/hashicorp/go-hclog"

	"github.com/gangd/gangd/internal/mailbox"
)

// monitorStore logs and publishes outages of the blob store, until ctx ends.
func (a *agent) monitorStore(ctx context.Context, log hclog.Logger) {
	a.storeMonitor.Run(ctx, func(err error) {
		if err != nil {
			log.Error("blob store outage", "error", err)
		} else {
			log.Info("the blob store is available again")
		}
		mailbox.Notify(a.outagesChanged)
	})
}
