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

// maxDamages bounds the damaged records that the log names one by one.
const maxDamages = 100

// readWithin is how long a new leader may keep the lock without deciding. 100,000 gangs take 10 s.
const readWithin = 3 * time.Minute

// inheritance is what a term begins with.
type inheritance struct {
	recovery.Inheritance
	subscribers []string
}

// load reads what the last term left, and keeps the lock meanwhile.
func (l *Loop) load(ctx context.Context, held Term) (inheritance, error) {
	ctx, cancel := context.WithTimeoutCause(ctx, readWithin, fmt.Errorf("loading records timed out after %s; stepping down", readWithin))
	defer cancel()
	type result struct {
		inheritance
		err error
	}
	done := make(chan result, 1)
	go func() {
		found, err := l.read(ctx)
		if err == nil {
			err = l.checkOwnership(ctx, held.SealKey(), found)
		}
		var subscribers []string
		if err == nil {
			subscribers, err = l.loadSubscribers(ctx)
		}
		done <- result{inheritance{found, subscribers}, err}
	}()
	select {
	case r := <-done:
		return r.inheritance, r.err
	case <-held.Lost():
		return inheritance{}, errors.New("lost the leader lock in Consul while loading records")
	case <-ctx.Done():
		return inheritance{}, context.Cause(ctx)
	}
}

func (l *Loop) read(ctx context.Context) (recovery.Inheritance, error) {
	found, err := l.readFollowed(ctx)
	if err == nil && found == nil {
		found, err = l.readAll(ctx)
	}
	if err != nil {
		return recovery.Inheritance{}, fmt.Errorf("load records: %w", err)
	}
	for i, damage := range found.Damages {
		l.cfg.Metrics.faults.Inc()
		if i < maxDamages {
			l.cfg.Log.Error("skipping corrupt record", "key", damage.Key, "error", damage.Err, "remedy", damage.Then)
		}
	}
	if more := len(found.Damages) - maxDamages; more > 0 {
		l.cfg.Log.Error("skipping more corrupt records", "count", more)
	}
	return *found, nil
}

// readFollowed takes what this agent has followed. It returns nil where nothing
// was, and where a record is damaged: it may have been put right by hand since,
// which a follower does not hear of.
func (l *Loop) readFollowed(ctx context.Context) (*recovery.Inheritance, error) {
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

// DecodeAll fills in KV.Read on all processors, because nothing is scheduled
// until the records are decoded. It returns its argument.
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
