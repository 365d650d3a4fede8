package leader

import (
	"context"
	"errors"
	"fmt"
	"runtime"
	"sync"
	"sync/atomic"
	"time"

	"github.com/gangd/gangd/internal/coordinator/recovery"
)

// maxLoggedDamages limits the damaged records that are logged individually.
const maxLoggedDamages = 100

// loadTimeout is how long a new leader may hold the lock while it loads the records. 100,000 gangs take 10 s.
const loadTimeout = 3 * time.Minute

// initialState is the state with which a term starts.
type initialState struct {
	recovery.Inheritance
	subscribers []string
}

// load reads the previous term's records. It fails if the lock is lost meanwhile, or after loadTimeout.
func (l *Loop) load(ctx context.Context, leadership Term) (initialState, error) {
	ctx, cancel := context.WithTimeoutCause(ctx, loadTimeout, fmt.Errorf("loading records timed out after %s; stepping down", loadTimeout))
	defer cancel()
	type result struct {
		initialState
		err error
	}
	done := make(chan result, 1)
	go func() {
		found, err := l.read(ctx)
		if err == nil {
			err = l.checkOwnership(ctx, leadership.SealKey(), found)
		}
		var subscribers []string
		if err == nil {
			subscribers, err = l.loadSubscribers(ctx)
		}
		done <- result{initialState{found, subscribers}, err}
	}()
	select {
	case r := <-done:
		return r.initialState, r.err
	case <-leadership.Lost():
		return initialState{}, errors.New("lost the leader lock in Consul while loading records")
	case <-ctx.Done():
		return initialState{}, context.Cause(ctx)
	}
}

func (l *Loop) read(ctx context.Context) (recovery.Inheritance, error) {
	found, err := l.readMirrored(ctx)
	if err == nil && found == nil {
		found, err = l.readAll(ctx)
	}
	if err != nil {
		return recovery.Inheritance{}, fmt.Errorf("load records: %w", err)
	}
	for i, damage := range found.Damages {
		l.cfg.Metrics.faults.Inc()
		if i < maxLoggedDamages {
			l.cfg.Log.Error("skipping corrupt record", "key", damage.Key, "error", damage.Err, "remedy", damage.Remedy)
		}
	}
	if unlogged := len(found.Damages) - maxLoggedDamages; unlogged > 0 {
		l.cfg.Log.Error("skipping more corrupt records", "count", unlogged)
	}
	return *found, nil
}

// readMirrored returns the records that this agent has mirrored as a follower. It returns nil if there is no
// Follower. It also returns nil if a record is damaged, because an operator may have repaired the record by hand, and
// a follower does not see such a write.
func (l *Loop) readMirrored(ctx context.Context) (*recovery.Inheritance, error) {
	if l.cfg.Follower == nil {
		return nil, nil
	}
	all, err := l.cfg.Follower.Take(ctx)
	if err != nil {
		return nil, err
	}
	found, err := recovery.Reconcile(DecodeAll(all), time.Now())
	if err != nil || len(found.Damages) > 0 {
		return nil, err
	}
	return &found, nil
}

func (l *Loop) readAll(ctx context.Context) (*recovery.Inheritance, error) {
	var all []recovery.KV
	for _, prefix := range recovery.Prefixes() {
		kvs, err := l.cfg.Store.Load(ctx, prefix)
		if err != nil {
			return nil, err
		}
		all = append(all, kvs...)
	}
	found, err := recovery.Reconcile(DecodeAll(all), time.Now())
	return &found, err
}

// DecodeAll decodes the records into KV.Read, and returns its argument. It uses all CPUs, because a new leader
// schedules nothing until the records are decoded.
func DecodeAll(kvs []recovery.KV) []recovery.KV {
	const chunk = 256
	var next atomic.Int64
	var workers sync.WaitGroup
	for range min(runtime.GOMAXPROCS(0), len(kvs)/chunk+1) {
		workers.Go(func() {
			for {
				from := int(next.Add(chunk)) - chunk
				if from >= len(kvs) {
					return
				}
				for i := from; i < min(from+chunk, len(kvs)); i++ {
					if kvs[i].Read == nil {
						kvs[i].Read = recovery.ReadAhead(kvs[i].Key, kvs[i].Value)
					}
				}
			}
		})
	}
	workers.Wait()
	return kvs
}
