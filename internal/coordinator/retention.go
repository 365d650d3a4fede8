package coordinator

import (
	"cmp"
	"slices"
	"time"

	"github.com/gangd/gangd/internal/coordinator/ledger"
	"github.com/gangd/gangd/internal/coordinator/nodes"
	"github.com/gangd/gangd/internal/coordinator/quarantine"
	"github.com/gangd/gangd/internal/gang"
	"github.com/gangd/gangd/internal/scheduler"
)

// Consul keeps the gangs that ended last. One that is older goes to the archive, and
// from Consul once it is durable there; what becomes of it in between is harmless, since
// it is written there once.
const (
	// archiveAgain is the pause after a gang could not be archived.
	archiveAgain = time.Minute
	// maxLeaving bounds the gangs that wait for an archive that is away. Beyond it the
	// oldest are forgotten.
	maxLeaving = 10_000
	// ExpireEvery is how often the archive is looked through for what is to leave it.
	ExpireEvery = 10 * time.Minute
	// maxClockError is much more than clocks differ by that anybody looks after.
	maxClockError = time.Hour
)

// retention moves ended gangs from Consul to the archive, and expires archived
// gangs, unused accounts and the quarantines of replaced GPUs.
type retention struct {
	*env
	gangs      *gangTable
	lanes      *lanePool
	nodes      *nodes.Registry
	ledger     *ledger.Ledger
	quarantine *quarantine.Set
	view       View

	// ended is ordered by end time. Its first leaving gangs are being archived.
	ended   []*entry
	leaving int
	// unarchived says when to retry the gangs that could not be archived.
	unarchived map[gang.ID]time.Time
	expireAt   time.Time // next scan of the archive
}

// add takes over a gang that has just ended.
func (r *retention) add(g *entry) { r.ended = append(r.ended, g) }

// sort restores the order after gangs were added from their records.
func (r *retention) sort() {
	slices.SortStableFunc(r.ended, func(a, b *entry) int { return cmp.Compare(a.rec.Times.Ended, b.rec.Times.Ended) })
}

// latestResults returns the artifacts of the last n gangs that produced one.
func (r *retention) latestResults(n int) map[gang.ID]gang.Artifact {
	out := make(map[gang.ID]gang.Artifact)
	for i := len(r.ended) - 1; i >= 0 && len(out) < n; i-- {
		if rec := &r.ended[i].rec; rec.State == gang.Succeeded && rec.Artifact != nil {
			out[rec.ID] = *rec.Artifact
		}
	}
	return out
}

// archiveOld begins to archive those that are too many, and tries again where that
// failed.
func (r *retention) archiveOld() {
	if !r.deciding() {
		return // the names of nodes are not known yet
	}
	r.keepNeeded()
	for ; len(r.ended)-r.leaving > max(1, r.cfg.MaxFinished); r.leaving++ {
		r.archive(r.ended[r.leaving])
	}
	for _, id := range sortedIDs(r.unarchived) {
		if !r.now.Before(r.unarchived[id]) {
			delete(r.unarchived, id)
			r.archive(r.gangs.get(id))
		}
	}
	for r.leaving > maxLeaving {
		r.fault("archive gang %s: dropped because %d gangs are already waiting for the blob store", r.ended[0].rec.ID, maxLeaving)
		r.forgetGang(r.ended[0])
	}
}

func (r *retention) archive(g *entry) {
	// Its checkpoints are to go first, as nobody would look for them later, and all that its
	// lanes used is to be in its record.
	if g.rec.Saves || r.lanes.uncharged(g.rec.ID) {
		r.unarchived[g.rec.ID] = r.now.Add(archiveAgain)
		return
	}
	r.act(ArchiveGang{r.view.status(g, true)})
}

func (r *retention) gangArchived(in GangArchived) {
	g := r.gangs.get(in.Gang)
	switch {
	case !slices.Contains(r.ended[:r.leaving], g):
	case in.Err != nil:
		r.note("failed to archive gang; will retry", "gang", in.Gang, "waiting", r.leaving, "error", in.Err)
		r.unarchived[in.Gang] = r.now.Add(archiveAgain)
	default:
		r.forgetGang(g)
	}
}

// forgetGang removes a gang that was leaving.
func (r *retention) forgetGang(g *entry) {
	i := slices.Index(r.ended, g)
	r.ended = slices.Delete(r.ended, i, i+1)
	r.leaving--
	delete(r.unarchived, g.rec.ID)
	if r.gangs.pipelines.needs(g) { // it has gained a dependant meanwhile
		r.gangs.kept.add(g)
		return
	}
	r.touch(g)
	r.gangs.remove(g)
}

// expire has those removed from the archive that have been there for long enough. After a
// restore of Consul some of them may live again.
func (r *retention) expire() {
	if r.cfg.Retention == 0 || r.now.Before(r.expireAt) {
		return
	}
	r.expireAt = r.now.Add(ExpireEvery)
	if wrong := r.nodes.ClockError(); wrong.Abs() > maxClockError {
		r.note("skipping retention because of clock skew between this agent and the nodes", "nodes_ahead_by", wrong)
		return
	}
	before := r.now.Add(-r.cfg.Retention)
	r.forgetAccounts(before)
	r.forgetReplaced(before)
	r.estimator.expire(before)
	lives := make(map[gang.ID]bool)
	for _, g := range r.gangs.all() { // by acceptance, which was before their end
		if g.rec.Accepted >= gang.Millis(before) {
			break
		}
		lives[g.rec.ID] = true
	}
	r.act(ExpireGangs{before, lives})
}

// forgetAccounts ends those of tenants that the configuration does not name, and that
// were not charged since a time: their gangs are forgotten as well.
func (r *retention) forgetAccounts(before time.Time) {
	r.cut() // the deletions must not split a charge over two transactions
	defer r.cut()
	r.ledger.Expire(r.now, before, func(name string) bool {
		return slices.ContainsFunc(r.cfg.Rules.Tenants, func(t scheduler.Tenant) bool { return t.Name == name })
	})
}

// forgetReplaced ends the quarantines of GPUs that no node has, and that are that old:
// somebody has put others into their place.
func (r *retention) forgetReplaced(before time.Time) {
	replaced := func(q gang.Quarantine) bool {
		return q.Since < gang.Millis(before) && len(r.nodes.Showing(q.UUID)) == 0
	}
	r.nodes.Refresh(r.quarantine.Release(replaced))
}

func (r *retention) gangsExpired(in GangsExpired) {
	if in.Err != nil {
		r.note("failed to expire archived gangs; will retry", "at", r.expireAt, "error", in.Err)
	} else if in.More {
		r.expireAt = r.now
	}
}
