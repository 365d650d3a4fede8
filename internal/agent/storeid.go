package agent

import (
	"context"
	"errors"
	"fmt"
	"sync/atomic"
	"time"

	"github.com/hashicorp/go-hclog"

	"github.com/gangd/gangd/internal/gang"
	"github.com/gangd/gangd/internal/retry"
	"github.com/gangd/gangd/internal/store/blob"
	"github.com/gangd/gangd/internal/store/consul"
)

// storeIDInterval is how soon an agent notices a change of the ID in Consul.
const storeIDInterval = 5 * time.Second

var errStoreUnidentified = errors.New("cannot identify the blob store")

// storeID is the ID of the installation's file:// store. It is kept in Consul, so that no host can mistake another
// directory for the store, such as the mount point of a missing file system.
type storeID struct {
	url    string
	consul *consul.Store
	log    hclog.Logger

	id atomic.Value // holds a string
}

func newStoreID(url string, store *consul.Store, log hclog.Logger) *storeID {
	return &storeID{url: url, consul: store, log: log}
}

// get returns the ID. It is empty for a bucket, and until establish has returned.
func (s *storeID) get() string {
	id, _ := s.id.Load().(string)
	return id
}

// boundURL returns the store's URL with its ID, so that nodes can open only this store.
func (s *storeID) boundURL() string { return blob.WithID(s.url, s.get()) }

// establish reads or creates the ID, retrying until Consul responds. It accesses the store only if Consul has no ID
// yet, and then also retries while the store is unavailable.
func (s *storeID) establish(ctx context.Context) error {
	for pauses := retry.Exponential(100*time.Millisecond, time.Second); blob.HasID(s.url); {
		err := s.refresh(ctx)
		if err == nil || errors.Is(err, errStoreUnidentified) && !errors.Is(err, blob.ErrUnavailable) {
			return err
		}
		s.log.Warn("failed to establish the ID of the blob store; will retry", "error", err)
		if err := retry.Sleep(ctx, pauses.NextBackOff()); err != nil {
			return err
		}
	}
	return nil
}

// watch follows the ID in Consul until ctx ends.
func (s *storeID) watch(ctx context.Context) {
	for blob.HasID(s.url) && retry.Sleep(ctx, storeIDInterval) == nil {
		if err := s.refresh(ctx); err != nil && ctx.Err() == nil {
			s.log.Warn("failed to read the ID of the blob store from Consul; keeping the last one", "error", err)
		}
	}
}

// refresh reads the ID from Consul, and records it first if it is not there.
func (s *storeID) refresh(ctx context.Context) error {
	kv, found, err := s.consul.Get(ctx, blob.IDKey)
	id := s.get() // keep the known ID if Consul was restored from an older snapshot
	if err == nil && !found && id == "" {
		id, err = s.discover(ctx)
	}
	if err == nil && !found {
		kv.Value, err = s.consul.Create(ctx, blob.IDKey, gang.Encode(id))
	}
	if err != nil {
		return err
	}
	id, err = blob.ParseID(kv.Value)
	if err != nil {
		return fmt.Errorf("%w: in Consul, %w", errStoreUnidentified, err)
	}
	s.id.Store(id)
	return nil
}

// recordedStoreID returns the ID in Consul. It is empty before the first start, and if Consul fails, which the doctor
// reports anyway.
func recordedStoreID(ctx context.Context, store *consul.Store) string {
	kv, _, _ := store.Get(ctx, blob.IDKey)
	id, _ := blob.ParseID(kv.Value)
	return id
}

// discover reads or creates the store's ID if Consul has none, as at the first start or after an upgrade. It creates
// a new store only for an installation without gangs.
func (s *storeID) discover(ctx context.Context) (string, error) {
	gangs, err := s.consul.Load(ctx, gang.RecordKey(""))
	if err != nil {
		return "", err
	}
	id, err := blob.Identify(ctx, s.url, expectedObjects(gangs)...)
	if errors.Is(err, blob.ErrNoStore) {
		err = fmt.Errorf("%w: mount the store, correct blob.url, or see \"Replace the store\" in docs/operate/recovery.md", err)
	}
	if err != nil {
		return "", fmt.Errorf("%w: %w", errStoreUnidentified, err)
	}
	return id, nil
}

// expectedObjects returns the keys that distinguish the store of these gangs from an empty mount point.
func expectedObjects(gangs []consul.KV) (keys []string) {
	for _, kv := range gangs {
		switch r, err := gang.DecodeRecord(kv.Key, kv.Value); {
		case err != nil: // the leader reports corrupt records
		case r.Artifact != nil || len(r.Outputs) > 0:
			keys = append(keys, gang.ResultPrefix(r.ID))
		case len(r.Checkpoints()) > 0 && r.CheckpointsUntil() == 0:
			keys = append(keys, "checkpoints/"+string(r.ID))
		}
	}
	if len(keys) == 0 && len(gangs) > 0 {
		return []string{blob.OpenedMarker}
	}
	return keys
}
