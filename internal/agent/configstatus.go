package agent

import (
	"context"
	"encoding/json"
	"errors"
	"strings"
	"time"

	"github.com/hashicorp/go-hclog"

	"github.com/gangd/gangd/internal/agent/doctor"
	"github.com/gangd/gangd/internal/config"
	"github.com/gangd/gangd/internal/gang"
	"github.com/gangd/gangd/internal/store/consul"
)

// Timing of the status that an agent keeps in Consul. The agent rewrites it regularly, because Consul may be restored
// from a snapshot. A status older than statusLifetime is stale.
const (
	statusInterval = time.Minute
	statusRetry    = 5 * time.Second
	statusLifetime = 10 * time.Minute
)

// statusRecord is the value of an agent's key under consul.StatusPrefix.
type statusRecord struct {
	Schema  int   `json:"v"`
	Updated int64 `json:"updated_ms"`
	// HTTPAddr lets the doctor query an agent that is missing from the catalog.
	HTTPAddr string `json:"http,omitempty"`
	doctor.ConfigStatus
}

// publishConfigStatus keeps this agent's status in Consul, for doctor, until ctx ends.
func (a *agent) publishConfigStatus(ctx context.Context, log hclog.Logger) error {
	for {
		record := statusRecord{gang.SchemaVersion, gang.Millis(time.Now()), a.cfg.HTTP.Advertise, a.reloader.config().status}
		record.Version = a.version
		record.Credentials = a.sampleCredentials(ctx)
		record.StoreID = a.storeID.get()
		record.NomadUnreachable = a.nomad.WatchFailing()
		if err := a.storeMonitor.Err(); err != nil {
			record.StoreError = err.Error()
		}
		wait := statusInterval
		err := a.store.PutStatus(ctx, gang.Encode(record))
		if err == nil && a.loop.Leading() {
			err = pruneStatuses(ctx, a.store, a.cfg.TLS)
		}
		if err != nil {
			log.Debug("failed to update the agent statuses in Consul; will retry", "error", err)
			wait = statusRetry
		}
		select {
		case <-ctx.Done():
			return ctx.Err()
		case <-a.reloader.attempted:
		case <-a.outagesChanged:
		case <-time.After(wait):
		}
	}
}

// loadStatuses returns the statuses that are neither stale nor unreadable, and every agent's HTTP address, which may be empty.
func loadStatuses(ctx context.Context, store *consul.Store) (current map[string]doctor.ConfigStatus, addresses map[string]string, err error) {
	found, err := store.Load(ctx, consul.StatusPrefix)
	current = make(map[string]doctor.ConfigStatus)
	addresses = make(map[string]string)
	for _, kv := range found {
		var record statusRecord
		name := strings.TrimPrefix(kv.Key, consul.StatusPrefix)
		if json.Unmarshal(kv.Value, &record) == nil && time.Since(time.UnixMilli(record.Updated)) <= statusLifetime {
			current[name] = record.ConfigStatus
		}
		addresses[name] = record.HTTPAddr
	}
	return current, addresses, err
}

// pruneStatuses deletes stale statuses. It keeps the status of an agent that is running but not ready, because if
// that agent is cut off from Consul, the status may be the only trace of it.
func pruneStatuses(ctx context.Context, store *consul.Store, tlsConfig config.TLS) error {
	current, addresses, err := loadStatuses(ctx, store)
	for name, address := range addresses {
		if _, ok := current[name]; !ok && awaitHealth(ctx, tlsConfig, address, false).UnreadyReason == "" {
			err = errors.Join(err, store.DeleteStatus(ctx, name))
		}
	}
	return err
}
