package agent

import (
	"context"
	"encoding/json"
	"errors"
	"strings"
	"time"

	"github.com/hashicorp/go-hclog"

	"github.com/gangd/gangd/internal/agent/doctor"
	"github.com/gangd/gangd/internal/gang"
	"github.com/gangd/gangd/internal/store/consul"
)

// An agent rewrites its status regularly, because Consul may be restored from a snapshot.
const (
	statusInterval = time.Minute
	statusRetry    = 5 * time.Second
	statusLifetime = 10 * time.Minute
)

// statusRecord is an agent's key under consul.StatusPrefix.
type statusRecord struct {
	Schema  int   `json:"v"`
	Updated int64 `json:"updated_ms"`
	doctor.ConfigStatus
}

// publishConfigStatus keeps this agent's status in Consul, for doctor, until ctx ends.
func (a *agent) publishConfigStatus(ctx context.Context, log hclog.Logger) error {
	for {
		record := statusRecord{gang.SchemaVersion, gang.Millis(time.Now()), a.reloader.config().status}
		record.Version, record.Credentials = a.version, a.sampleCredentials(ctx)
		record.StoreID = a.storeID.get()
		if err := a.storeMonitor.Err(); err != nil {
			record.StoreError = err.Error()
		}
		wait, err := statusInterval, a.store.PutStatus(ctx, gang.Encode(record))
		if err == nil && a.loop.Leading() {
			err = pruneStatuses(ctx, a.store)
		}
		if err != nil {
			log.Debug("failed to update the agent statuses in Consul; will retry", "error", err)
			wait = statusRetry
		}
		select {
		case <-ctx.Done():
			return ctx.Err()
		case <-a.reloader.attempted:
		case <-a.storeChanged:
		case <-time.After(wait):
		}
	}
}

// loadStatuses returns the current statuses by agent, and the agents whose status is stale or unreadable.
func loadStatuses(ctx context.Context, store *consul.Store) (current map[string]doctor.ConfigStatus, stale []string, err error) {
	found, err := store.Load(ctx, consul.StatusPrefix)
	current = make(map[string]doctor.ConfigStatus)
	for _, kv := range found {
		var record statusRecord
		name := strings.TrimPrefix(kv.Key, consul.StatusPrefix)
		if json.Unmarshal(kv.Value, &record) != nil || time.Since(time.UnixMilli(record.Updated)) > statusLifetime {
			stale = append(stale, name)
			continue
		}
		current[name] = record.ConfigStatus
	}
	return current, stale, err
}

func pruneStatuses(ctx context.Context, store *consul.Store) error {
	_, stale, err := loadStatuses(ctx, store)
	for _, name := range stale {
		err = errors.Join(err, store.DeleteStatus(ctx, name))
	}
	return err
}
