package coordinator

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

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
	// expireEvery is how often the archive is looked through for what is to leave it.
	expireEvery = 10 * time.Minute
	// maxClockError is much more than clocks differ by that anybody looks after.
	maxClockError = time.Hour
)

// archiveOld begins to archive those that are too many, and tries again where that
// failed.
func (c *Core) archiveOld() {
	if !c.deciding {
		return // the names of nodes are not known yet
	}
	for ; len(c.ended)-c.leaving > max(1, c.cfg.MaxFinished); c.leaving++ {
		c.archive(c.ended[c.leaving])
	}
	for _, id := range sortedIDs(c.unarchived) {
		if !c.now.Before(c.unarchived[id]) {
			delete(c.unarchived, id)
			c.archive(c.gangs[id])
		}
	}
	for c.leaving > maxLeaving {
		c.fault("archive gang %s: %d gangs wait for the blob store already: it is forgotten", c.ended[0].rec.ID, maxLeaving)
		c.forgetGang(c.ended[0])
	}
}

func (c *Core) archive(g *entry) {
	// Its checkpoints are to go first, as nobody would look for them later, and all that its
	// lanes used is to be in its record.
	owes := func(l *lane) bool { return l.rec.Gang == g.rec.ID && !l.rec.Charged }
	if g.rec.Saves || slices.ContainsFunc(c.byID, owes) {
		c.unarchived[g.rec.ID] = c.now.Add(archiveAgain)
		return
	}
	c.act(ArchiveGang{c.status(g, true)})
}

func (c *Core) gangArchived(in GangArchived) {
	g := c.gangs[in.Gang]
	switch {
	case g == nil:
	case in.Err != nil:
		c.note("a gang that has ended could not be archived; it is tried again", "gang", in.Gang, "waiting", c.leaving, "error", in.Err)
		c.unarchived[in.Gang] = c.now.Add(archiveAgain)
	default:
		c.forgetGang(g)
	}
}

// forgetGang removes a gang that was leaving.
func (c *Core) forgetGang(g *entry) {
	i := slices.Index(c.ended, g)
	c.ended = slices.Delete(c.ended, i, i+1)
	c.leaving--
	g.gone = true
	c.touch(g)
	delete(c.unarchived, g.rec.ID)
	delete(c.gangs, g.rec.ID)
	at, _ := slices.BinarySearchFunc(c.bySeq, g.rec.Seq, func(e *entry, seq uint64) int { return cmp.Compare(e.rec.Seq, seq) })
	c.bySeq = slices.Delete(c.bySeq, at, at+1)
}

// expire has those removed from the archive that have been there for long enough. After a
// restore of Consul some of them may live again.
func (c *Core) expire() {
	if c.cfg.Retention == 0 || c.now.Before(c.expireAt) {
		return
	}
	c.expireAt = c.now.Add(expireEvery)
	if wrong := c.clockError(); wrong.Abs() > maxClockError {
		c.note("nothing is removed for its age: this agent's clock is not that of the nodes", "nodes ahead by", wrong)
		return
	}
	before := c.now.Add(-c.cfg.Retention)
	c.forgetAccounts(before)
	c.forgetReplaced(before)
	lives := make(map[gang.ID]bool)
	for _, g := range c.bySeq { // by acceptance, which was before their end
		if g.rec.Accepted >= gang.Millis(before) {
			break
		}
		lives[g.rec.ID] = true
	}
	c.act(ExpireGangs{before, lives})
}

// clockError is how far the clocks of nodes are before this agent's, as the one in the middle
// has it: a leader whose clock is months ahead would remove what is to stay.
func (c *Core) clockError() time.Duration {
	var ahead []time.Duration
	seen := make(map[*host]bool)
	for _, h := range c.hosts {
		if h.driver && !seen[h] {
			seen[h] = true
			ahead = append(ahead, h.clockAhead)
		}
	}
	if len(ahead) == 0 {
		return 0
	}
	slices.Sort(ahead)
	return ahead[len(ahead)/2]
}

// forgetAccounts ends those of tenants that the configuration does not name, and that
// were not charged since a time: their gangs are forgotten as well.
func (c *Core) forgetAccounts(before time.Time) {
	for _, name := range sortedIDs(c.accounts) {
		a := c.accounts[name]
		named := slices.ContainsFunc(c.cfg.Rules.Tenants, func(t scheduler.Tenant) bool { return t.Name == name })
		if !named && a.rec.At < gang.Millis(before) {
			a.gone = true
			delete(c.accounts, name)
			c.touch(a)
		}
	}
}

// forgetReplaced ends the quarantines of GPUs that no node has, and that are that old:
// somebody has put others into their place.
func (c *Core) forgetReplaced(before time.Time) {
	c.endQuarantines(func(q *gang.Quarantine) bool { return q.Since < gang.Millis(before) && len(c.shown[q.UUID]) == 0 })
}

func (c *Core) gangsExpired(in GangsExpired) {
	if in.Err != nil {
		c.note("the archive could not be tidied; it is tried again", "at", c.expireAt, "error", in.Err)
	} else if in.More {
		c.expireAt = c.now
	}
}

// archived looks for a gang that the core does not have.
func (l *Loop) archived(ctx context.Context, id gang.ID) (gang.Status, error) {
	g, err := l.cfg.Archive.Find(ctx, id)
	if err != nil && !errors.Is(err, gang.ErrNotFound) {
		err = fmt.Errorf("%w: it is not in Consul, and the archive does not answer: %w", gang.ErrNotNow, err)
	}
	return g, err
}

// noArchive has nothing, and forgets what it is given.
type noArchive struct{}

func (noArchive) Keep(context.Context, gang.Status) error { return nil }
func (noArchive) Find(_ context.Context, id gang.ID) (gang.Status, error) {
	return gang.Status{}, fmt.Errorf("look for gang %s: %w", id, gang.ErrNotFound)
}
func (noArchive) Expire(context.Context, time.Time, func(gang.ID) bool) (bool, error) {
	return false, nil
}
