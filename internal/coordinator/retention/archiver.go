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
func (a *Archiver) Add(g *gangs.Gang) { a.ended = append(a.ended, g) }

// Sort restores the order after gangs were added from their records.
func (a *Archiver) Sort() {
	slices.SortStableFunc(a.ended, func(x, y *gangs.Gang) int { return cmp.Compare(x.Times().Ended, y.Times().Ended) })
}

// LatestResults returns the artifacts of the last n gangs that produced one.
func (a *Archiver) LatestResults(n int) map[gang.ID]gang.Artifact {
	out := make(map[gang.ID]gang.Artifact)
	for i := len(a.ended) - 1; i >= 0 && len(out) < n; i-- {
		if g := a.ended[i]; g.State() == gang.Succeeded && g.Artifact() != nil {
			out[g.ID()] = *g.Artifact()
		}
	}
	return out
}

// ArchiveOld archives the oldest gangs beyond maxFinished, and retries failed writes.
func (a *Archiver) ArchiveOld() {
	if !a.step.Deciding() {
		return // the names of nodes are not known yet
	}
	a.keepNeeded()
	for ; len(a.ended)-a.numArchiving > max(1, a.maxFinished); a.numArchiving++ {
		a.archive(a.ended[a.numArchiving])
	}
	for _, id := range step.SortedKeys(a.retryAt) {
		if !a.step.Now().Before(a.retryAt[id]) {
			delete(a.retryAt, id)
			a.archive(a.gangs.Get(id))
		}
	}
}

// ArchiveNow starts to archive a gang regardless of its age. It returns nil once the gang is no longer in Consul.
func (a *Archiver) ArchiveNow(id gang.ID) error {
	g := a.gangs.Get(id)
	switch {
	case a.gangs.IsDamaged(id):
		return fmt.Errorf("%w: its records in Consul are corrupt; run gangd doctor", gang.ErrInUse)
	case g == nil:
		return nil
	case !g.State().Terminal():
		return fmt.Errorf("%w: it is %s; cancel it, and wait until it has ended", gang.ErrInUse, g.State())
	case a.gangs.InLivePipeline(g):
		return fmt.Errorf("%w: its array, or a gang that depends on it, has not ended", gang.ErrInUse)
	case a.step.Deciding() && !a.gangs.MustStayInConsul(g) && !a.Archiving(g):
		a.markArchiving(g)
		delete(a.retryAt, id)
		a.archive(g)
	}
	return fmt.Errorf("gang %s has not left Consul yet: %w", id, gang.ErrNotNow)
}

// markArchiving adds g to the gangs that are being archived.
func (a *Archiver) markArchiving(g *gangs.Gang) {
	switch i := slices.Index(a.ended, g); {
	case i < 0:
		a.gangs.UncountAsKept(g)
	case i < a.numArchiving:
		return
	default:
		a.ended = slices.Delete(a.ended, i, i+1)
	}
	a.ended = slices.Insert(a.ended, a.numArchiving, g)
	a.numArchiving++
}

func (a *Archiver) archive(g *gangs.Gang) {
	// An archived record never changes, so wait until it has the right checkpoints and all usage.
	if !g.CheckpointsSettled() || a.lanes.Uncharged(g.ID()) {
		a.retryAt[g.ID()] = a.step.Now().Add(archiveBackoff)
		return
	}
	a.step.AddAction(msg.ArchiveGang{Gang: *a.status(g.ID())})
}

// HandleArchiveResult deletes an archived gang from Consul, or schedules a retry.
func (a *Archiver) HandleArchiveResult(in msg.GangArchived) {
	g := a.gangs.Get(in.Gang)
	switch {
	case !slices.Contains(a.ended[:a.numArchiving], g):
	case in.Err != nil:
		a.step.Log("failed to archive gang; will retry", "gang", in.Gang, "waiting", a.numArchiving, "error", in.Err)
		a.retryAt[in.Gang] = a.step.Now().Add(archiveBackoff)
	default:
		a.removeGang(g)
	}
}

func (a *Archiver) removeGang(g *gangs.Gang) {
	i := slices.Index(a.ended, g)
	a.ended = slices.Delete(a.ended, i, i+1)
	a.numArchiving--
	delete(a.retryAt, g.ID())
	if a.gangs.MustStayInConsul(g) { // a gang that was submitted in the meantime depends on it
		a.gangs.CountAsKept(g)
		return
	}
	a.gangs.Remove(g)
	a.checkpoints.Remove(g)
}

// Expire deletes old records other than gangs.
func (a *Archiver) Expire() {
	if a.keepFor == 0 || a.step.Now().Before(a.expireAt) {
		return
	}
	a.expireAt = a.step.Now().Add(ExpireEvery)
	if skew := a.nodes.ClockError(); skew.Abs() > MaxClockError {
		a.step.Log("skipping retention because of clock skew between this agent and the nodes", "nodes_ahead_by", skew)
		return
	}
	before := a.step.Now().Add(-a.keepFor)
	a.expireUsage()
	a.health.DeleteReplaced(before)
	a.estimator.Expire(before)
}

// expireUsage deletes old usage history, and the accounts of unconfigured tenants that have none left.
func (a *Archiver) expireUsage() {
	a.step.EndBatch() // the deletions must not split a charge over two transactions
	defer a.step.EndBatch()
	tenants := a.engine.Rules().Tenants
	a.ledger.Expire(a.step.Now(), func(name string) bool {
		return slices.ContainsFunc(tenants, func(t scheduler.Tenant) bool { return t.Name == name })
	})
}

// keepNeeded removes the gangs from ended that are due for the archive, but must stay in Consul. It also adds back
// the gangs that no longer have to stay.
func (a *Archiver) keepNeeded() {
	a.ended = slices.Insert(a.ended, a.numArchiving, a.gangs.ReleaseKept(maxArchiving-a.numArchiving)...)
	next := a.numArchiving
	end := max(a.numArchiving, len(a.ended)-max(1, a.maxFinished))
	for _, g := range a.ended[next:end] {
		if a.gangs.MustStayInConsul(g) || next >= maxArchiving {
			a.gangs.CountAsKept(g)
		} else {
			a.ended[next] = g
			next++
		}
	}
	a.ended = slices.Delete(a.ended, next, end)
}

// Archiving reports whether a write of g to the archive is in flight.
func (a *Archiver) Archiving(g *gangs.Gang) bool {
	_, postponed := a.retryAt[g.ID()]
	return !postponed && slices.Contains(a.ended[:a.numArchiving], g)
}

// Ended returns the ended gangs by end time. Callers must not modify the slice.
func (a *Archiver) Ended() []*gangs.Gang { return a.ended }
