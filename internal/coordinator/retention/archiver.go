// Package retention archives ended gangs, and expires old records.
//
// Consul keeps the most recently ended gangs. An older one is deleted from Consul once it is durable
// in the archive. An interruption in between is harmless, because the archive is write-once.
package retention

import (
	"cmp"
	"fmt"
	"slices"
	"time"

	"github.com/gangd/gangd/internal/coordinator/checkpoints"
	"github.com/gangd/gangd/internal/coordinator/estimates"
	"github.com/gangd/gangd/internal/coordinator/feed"
	"github.com/gangd/gangd/internal/coordinator/gangs"
	"github.com/gangd/gangd/internal/coordinator/health"
	"github.com/gangd/gangd/internal/coordinator/lanes"
	"github.com/gangd/gangd/internal/coordinator/ledger"
	"github.com/gangd/gangd/internal/coordinator/msg"
	"github.com/gangd/gangd/internal/coordinator/nodes"
	"github.com/gangd/gangd/internal/coordinator/step"
	"github.com/gangd/gangd/internal/gang"
	"github.com/gangd/gangd/internal/gang/ganginfo"
	"github.com/gangd/gangd/internal/scheduler"
)

const (
	// archiveBackoff is the delay before a retry if a gang could not be archived.
	archiveBackoff = time.Minute
	// maxArchiving limits the gangs that are being archived. Further ended gangs count toward limits.queue, so a long
	// outage of the archive eventually causes submissions to be refused.
	maxArchiving = 2500
	// ExpireEvery is how often to check for expired records.
	ExpireEvery = 10 * time.Minute
	// MaxClockError is the clock skew between the leader and the nodes above which nothing expires.
	MaxClockError = time.Hour
)

// Archiver moves ended gangs from Consul to the archive, and expires usage history,
// learned times and the quarantines of replaced GPUs.
type Archiver struct {
	step        *step.Step
	engine      *feed.Engine
	gangs       *gangs.Table
	lanes       *lanes.Index
	checkpoints *checkpoints.Manager
	nodes       *nodes.Registry
	ledger      *ledger.Ledger
	health      *health.Judge
	estimator   *estimates.Estimator

	// maxFinished and keepFor are MaxFinished and Retention of coordinator.Config.
	maxFinished int
	keepFor     time.Duration
	status      func(gang.ID) *ganginfo.Status

	// ended is sorted by end time. The first numArchiving of these gangs are being archived.
	ended        []*gangs.Gang
	numArchiving int
	// retryAt holds when to retry each gang that could not be archived.
	retryAt  map[gang.ID]time.Time
	expireAt time.Time // the next check for expired records
}

// New returns an Archiver without gangs. status describes a gang for the archive.
func New(s *step.Step, engine *feed.Engine, table *gangs.Table, allLanes *lanes.Index, saves *checkpoints.Manager, registry *nodes.Registry,
	accounts *ledger.Ledger, judge *health.Judge, estimator *estimates.Estimator, maxFinished int, keepFor time.Duration,
	status func(gang.ID) *ganginfo.Status) *Archiver {
	return &Archiver{
		step: s, engine: engine, gangs: table, lanes: allLanes, checkpoints: saves, nodes: registry, ledger: accounts,
		health: judge, estimator: estimator, maxFinished: maxFinished, keepFor: keepFor, status: status,
		retryAt: make(map[gang.ID]time.Time),
	}
}

// Add tracks a gang that has ended.
func (r *Archiver) Add(g *gangs.Gang) { r.ended = append(r.ended, g) }

// Sort restores the order after gangs were added from their records.
func (r *Archiver) Sort() {
	slices.SortStableFunc(r.ended, func(x, y *gangs.Gang) int { return cmp.Compare(x.Times().Ended, y.Times().Ended) })
}

// LatestResults returns the artifacts of the last n gangs that produced one.
func (r *Archiver) LatestResults(n int) map[gang.ID]gang.Artifact {
	out := make(map[gang.ID]gang.Artifact)
	for i := len(r.ended) - 1; i >= 0 && len(out) < n; i-- {
		if g := r.ended[i]; g.State() == gang.Succeeded && g.Artifact() != nil {
			out[g.ID()] = *g.Artifact()
		}
	}
	return out
}

// ArchiveOld archives the oldest gangs beyond maxFinished, and retries failed writes.
func (r *Archiver) ArchiveOld() {
	if !r.step.Deciding() {
		return // the names of nodes are not known yet
	}
	r.keepNeeded()
	for ; len(r.ended)-r.numArchiving > max(1, r.maxFinished); r.numArchiving++ {
		r.archive(r.ended[r.numArchiving])
	}
	for _, id := range step.SortedKeys(r.retryAt) {
		if !r.step.Now().Before(r.retryAt[id]) {
			delete(r.retryAt, id)
			r.archive(r.gangs.Get(id))
		}
	}
}

// ArchiveNow starts to archive a gang regardless of its age. It returns nil once the gang is no longer in Consul.
func (r *Archiver) ArchiveNow(id gang.ID) error {
	g := r.gangs.Get(id)
	switch {
	case r.gangs.IsDamaged(id):
		return fmt.Errorf("%w: its records in Consul are corrupt; run gangd doctor", gang.ErrInUse)
	case g == nil:
		return nil
	case !g.State().Terminal():
		return fmt.Errorf("%w: it is %s; cancel it, and wait until it has ended", gang.ErrInUse, g.State())
	case r.gangs.InLivePipeline(g):
		return fmt.Errorf("%w: its array, or a gang that depends on it, has not ended", gang.ErrInUse)
	case r.step.Deciding() && !r.gangs.Needed(g) && !r.Archiving(g):
		r.markArchiving(g)
		delete(r.retryAt, id)
		r.archive(g)
	}
	return fmt.Errorf("gang %s has not left Consul yet: %w", id, gang.ErrNotNow)
}

// markArchiving adds g to the gangs that are being archived.
func (r *Archiver) markArchiving(g *gangs.Gang) {
	switch i := slices.Index(r.ended, g); {
	case i < 0:
		r.gangs.Unkeep(g)
	case i < r.numArchiving:
		return
	default:
		r.ended = slices.Delete(r.ended, i, i+1)
	}
	r.ended = slices.Insert(r.ended, r.numArchiving, g)
	r.numArchiving++
}

func (r *Archiver) archive(g *gangs.Gang) {
	// An archived record never changes, so wait until it has the right checkpoints and all usage.
	if !g.CheckpointsSettled() || r.lanes.Uncharged(g.ID()) {
		r.retryAt[g.ID()] = r.step.Now().Add(archiveBackoff)
		return
	}
	r.step.Act(msg.ArchiveGang{Gang: *r.status(g.ID())})
}

// GangArchived deletes an archived gang from Consul, or schedules a retry.
func (r *Archiver) GangArchived(in msg.GangArchived) {
	g := r.gangs.Get(in.Gang)
	switch {
	case !slices.Contains(r.ended[:r.numArchiving], g):
	case in.Err != nil:
		r.step.Log("failed to archive gang; will retry", "gang", in.Gang, "waiting", r.numArchiving, "error", in.Err)
		r.retryAt[in.Gang] = r.step.Now().Add(archiveBackoff)
	default:
		r.removeGang(g)
	}
}

func (r *Archiver) removeGang(g *gangs.Gang) {
	i := slices.Index(r.ended, g)
	r.ended = slices.Delete(r.ended, i, i+1)
	r.numArchiving--
	delete(r.retryAt, g.ID())
	if r.gangs.Needed(g) { // a gang that was submitted in the meantime depends on it
		r.gangs.Keep(g)
		return
	}
	r.gangs.Remove(g)
	r.checkpoints.Remove(g)
}

// Expire deletes old records other than gangs.
func (r *Archiver) Expire() {
	if r.keepFor == 0 || r.step.Now().Before(r.expireAt) {
		return
	}
	r.expireAt = r.step.Now().Add(ExpireEvery)
	if skew := r.nodes.ClockError(); skew.Abs() > MaxClockError {
		r.step.Log("skipping retention because of clock skew between this agent and the nodes", "nodes_ahead_by", skew)
		return
	}
	before := r.step.Now().Add(-r.keepFor)
	r.expireUsage()
	r.health.DeleteReplaced(before)
	r.estimator.Expire(before)
}

// expireUsage deletes old usage history, and the accounts of unconfigured tenants that have none left.
func (r *Archiver) expireUsage() {
	r.step.Cut() // the deletions must not split a charge over two transactions
	defer r.step.Cut()
	tenants := r.engine.Rules().Tenants
	r.ledger.Expire(r.step.Now(), func(name string) bool {
		return slices.ContainsFunc(tenants, func(t scheduler.Tenant) bool { return t.Name == name })
	})
}

// keepNeeded removes the gangs from ended that are due for the archive, but must stay in Consul. It also adds back
// the gangs that no longer have to stay.
func (r *Archiver) keepNeeded() {
	r.ended = slices.Insert(r.ended, r.numArchiving, r.gangs.ReleaseKept(maxArchiving-r.numArchiving)...)
	next := r.numArchiving
	end := max(r.numArchiving, len(r.ended)-max(1, r.maxFinished))
	for _, g := range r.ended[next:end] {
		if r.gangs.Needed(g) || next >= maxArchiving {
			r.gangs.Keep(g)
		} else {
			r.ended[next] = g
			next++
		}
	}
	r.ended = slices.Delete(r.ended, next, end)
}

// Archiving reports whether a write of g to the archive is in flight.
func (r *Archiver) Archiving(g *gangs.Gang) bool {
	_, postponed := r.retryAt[g.ID()]
	return !postponed && slices.Contains(r.ended[:r.numArchiving], g)
}

// Ended returns the ended gangs by end time. Callers must not modify the slice.
func (r *Archiver) Ended() []*gangs.Gang { return r.ended }
