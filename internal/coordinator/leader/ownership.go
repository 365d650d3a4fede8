package leader

import (
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/gangd/gangd/internal/coordinator"
	"github.com/gangd/gangd/internal/coordinator/msg"
	"github.com/gangd/gangd/internal/coordinator/recovery"
	"github.com/gangd/gangd/internal/gang"
	"github.com/gangd/gangd/internal/gang/ganginfo"
)

// recordsPollInterval is how often a displaced agent checks whether its records were restored. See errDisplaced.
const recordsPollInterval = time.Second

// errDisplaced ends the term of a displaced agent: one that has no records while its nodes run the lanes of another
// installation.
var errDisplaced = errors.New("the nodes run lanes that have no record here")

var errAwaitingNomad = errors.New("there are no records under consul.prefix, so this agent leads only after Nomad has listed its lanes: check nomad.address and nomad.token")

// WhyNotLeading returns why this agent declines to lead, or nil.
func (l *Loop) WhyNotLeading() error {
	if why := l.declineReason.Load(); why != nil {
		return *why
	}
	return nil
}

// ForeignLane reports whether this agent leads, and the lane belongs to another installation.
func (l *Loop) ForeignLane(ctx context.Context, lane gang.LaneID) bool {
	if t := l.leading(); t == nil || lane.Installation() == t.installation {
		return false
	}
	foreign, _ := readCoreAs(ctx, l, (*term).reserveNodeReply, func(v coordinator.View) bool { return v.ForeignLane(lane) })
	return foreign // false after an error, which is safe because the core ignores a foreign keeper
}

func hasRecords(found recovery.Inheritance) bool {
	return len(found.Gangs)+len(found.Damaged)+len(found.Lanes) > 0
}

// checkOwnership returns errDisplaced if a term without records must not begin. It runs before
// the term is announced to the nodes.
func (l *Loop) checkOwnership(ctx context.Context, key gang.SealKey, found recovery.Inheritance) error {
	if hasRecords(found) {
		return nil
	}
	l.declineReason.Store(&errAwaitingNomad)
	defer l.declineReason.Store(nil)
	var verdict error
	err := l.watchLanes(ctx, key, func(displaced *ganginfo.Condition) bool {
		if displaced != nil {
			verdict = errDisplaced
		}
		return true
	})
	return errors.Join(err, verdict)
}

// awaitRecords waits without the lock until records appear or the foreign lanes end.
func (l *Loop) awaitRecords(ctx context.Context, key gang.SealKey) {
	l.declineReason.Store(&errDisplaced)
	defer l.declineReason.Store(nil)
	var checkedAt time.Time
	err := l.watchLanes(ctx, key, func(displaced *ganginfo.Condition) bool {
		if displaced == nil {
			return true
		}
		l.declineReason.Store(new(fmt.Errorf("%s: %s", displaced.Problem, displaced.Remedy)))
		if checkedAt.IsZero() {
			l.cfg.Log.Error(displaced.Problem, "remedy", displaced.Remedy)
		}
		if time.Since(checkedAt) < recordsPollInterval {
			return false
		}
		checkedAt = time.Now()
		return l.recordsRestored(ctx, key)
	})
	if err == nil {
		l.cfg.Log.Info("the records are back, or the lanes have ended; standing for election")
	}
}

// recordsRestored reports whether the store has records again, or has a different seal key.
func (l *Loop) recordsRestored(ctx context.Context, key gang.SealKey) bool {
	// Ignore a failed read, because the next check repeats it.
	if seal, _ := l.cfg.Store.Load(ctx, gang.SealKeyName); len(seal) > 0 && gang.SealKey(seal[0].Value) != key {
		return true
	}
	found, err := l.readAll(ctx)
	return err == nil && hasRecords(*found)
}

// watchLanes feeds Nomad's events to a temporary core that has no records, and discards the core's effects. Once
// Nomad has listed the lanes, watchLanes calls done with the result of the core's Displaced method. It repeats the
// call periodically until done returns true.
func (l *Loop) watchLanes(ctx context.Context, key gang.SealKey, done func(displaced *ganginfo.Condition) bool) error {
	ctx, cancel := context.WithCancelCause(ctx)
	defer cancel(nil)
	inputs := make(chan msg.Input)
	go func() {
		cancel(l.cfg.Nomad.Watch(ctx, func(in msg.Input) {
			select {
			case inputs <- in:
			case <-ctx.Done():
			}
		}))
	}()
	core := coordinator.NewCore(coordinator.Config{Rules: l.coreConfig().Rules, SealKey: key})
	core.Step(time.Now(), msg.Restored{})
	tick := time.NewTicker(recordsPollInterval)
	defer tick.Stop()
	for listed := false; ; {
		select {
		case in := <-inputs:
			core.Step(time.Now(), in)
			if _, isList := in.(msg.LaneJobsListed); !isList {
				continue
			}
			listed = true
		case <-tick.C:
		case <-ctx.Done():
			return fmt.Errorf("watch Nomad: %w", context.Cause(ctx))
		}
		if listed && done(core.View().Displaced()) {
			return nil
		}
	}
}
