package agent

import (
	"context"
	"sync"
	"sync/atomic"
	"time"

	"github.com/hashicorp/go-hclog"

	"github.com/gangd/gangd/internal/config"
	"github.com/gangd/gangd/internal/coordinator/leader"
	"github.com/gangd/gangd/internal/gang"
	"github.com/gangd/gangd/internal/retry"
	"github.com/gangd/gangd/internal/store/lifetime"
)

const (
	// lifetimeInterval is how often the retention tasks that are due are run. If none is due, a pass costs one request.
	lifetimeInterval = 20 * time.Second
	// expiryInterval is how often expired data is removed. The interval keeps each pass short: at 14 videos a second,
	// a pass removes the logs of 8,400 videos.
	expiryInterval = 10 * time.Minute
)

// runsPort implements api.Runs with the service of the current term.
type runsPort struct {
	service atomic.Pointer[lifetime.Service]
}

// Delete implements api.Runs.
func (p *runsPort) Delete(ctx context.Context, id gang.ID, tenant string) error {
	service := p.service.Load()
	if service == nil {
		return gang.ErrNotLeading
	}
	return service.Delete(ctx, id, tenant)
}

// StoredBytes implements api.Runs.
func (p *runsPort) StoredBytes(ctx context.Context) (map[string]int64, error) {
	service := p.service.Load()
	if service == nil {
		return nil, gang.ErrNotLeading
	}
	return service.StoredBytes(ctx)
}

// addLifetimes makes the loop apply the retention settings to the data of ended gangs during each term.
func (a *agent) addLifetimes(loop *leader.LoopConfig, log hclog.Logger) *runsPort {
	port := new(runsPort)
	runOtherServices := loop.WhileLeading
	loop.WhileLeading = func(ctx context.Context, term leader.Term) {
		service := lifetime.New(a.blobs, a.loop, retentionOf(a.cfg.Retention), time.Now)
		port.service.Store(service)
		defer port.service.Store(nil)

		var running sync.WaitGroup
		defer running.Wait()
		running.Go(func() { repeat(ctx, lifetimeInterval, log, "review ended gangs", service.Step) })
		running.Go(func() { repeat(ctx, expiryInterval, log, "apply the retention", service.Expire) })
		running.Go(func() { upgradeLifetimes(ctx, service, log) })
		runOtherServices(ctx, term)
	}
	return port
}

func retentionOf(r config.Retention) lifetime.Retention {
	return lifetime.Retention{Runs: r.Runs, Gangs: r.Gangs, AllGangs: r.GangsSet, Artifacts: r.Artifacts, Logs: r.Logs, AllLogs: r.LogsSet}
}

// logRetention returns the age at which the logs of all gangs expire, or 0 if there is no such limit.
func logRetention(r config.Retention) time.Duration {
	if !r.LogsSet {
		return 0
	}
	return r.Logs
}

// repeat calls do shortly after a term has started, and then at every interval, until ctx ends.
func repeat(ctx context.Context, interval time.Duration, log hclog.Logger, what string, do func(context.Context) error) {
	for pause := lifetimeInterval; retry.Sleep(ctx, pause) == nil; pause = interval {
		if err := do(ctx); err != nil && ctx.Err() == nil {
			log.Warn("failed to "+what+"; will retry", "error", err)
		}
	}
}

func upgradeLifetimes(ctx context.Context, service *lifetime.Service, log hclog.Logger) {
	for retry.Sleep(ctx, lifetimeInterval) == nil {
		err := service.Upgrade(ctx)
		if err == nil || ctx.Err() != nil {
			return
		}
		log.Warn("failed to review the gangs that an earlier release has archived; will retry", "error", err)
	}
}
