package savedir

import (
	"cmp"
	"fmt"
	"slices"
	"time"

	"github.com/gangd/gangd/internal/gang/saves"
	"github.com/gangd/gangd/internal/store/checkpoint"
	"github.com/gangd/gangd/plugins/driver/process"
)

// Node tracks the checkpoint directories of one member, and numbers their saves. It must be scanned throughout the
// attempt, and is not safe for concurrent use.
type Node struct {
	Member
	Dirs []*Dir
	// Started is when the attempt began.
	Started time.Time

	// signalledAt is when the program was signalled for the current save. signalCount counts all signals of the attempt.
	signalledAt time.Time
	signalCount int
	// wroteAt is when a write was last recorded, in Unix milliseconds.
	wroteAt int64
	// summary caches the result of summarize.
	summary []saves.Series
}

// Scan reads all directories. isOpen reports whether a process has a file open for writing.
func (n *Node) Scan(now time.Time, isOpen func(process.FileID) bool) (all Changes, err error) {
	pending := false
	for _, d := range n.Dirs {
		found, err := d.Scan(now)
		if err != nil {
			return all, fmt.Errorf("rank %d: %w", d.Rank, err)
		}
		all.Files = all.Files || found.Files
		all.Logs = all.Logs || found.Logs
		pending = pending || d.unrecorded != nil
	}
	finished := func(d *Dir, name string) bool {
		e := d.entries[name]
		settled := now.UnixMilli()-d.unrecorded[name].End >= n.Settings.Settle.Milliseconds()
		return e == nil || settled && !isOpen(e.file)
	}
	if pending && n.BusyReason(now, isOpen) == "" {
		n.record(now.UnixMilli(), func(*Dir, string) bool { return true })
	} else if n.hasRankMarker(finished) { // record a finished marker now, because its rank may write another before the other ranks pause
		n.record(now.UnixMilli(), finished)
	}
	return all, nil
}

func (n *Node) hasRankMarker(finished func(*Dir, string) bool) bool {
	for _, d := range n.Dirs {
		for name := range d.unrecorded {
			if d.markerRank(name) != "" && finished(d, name) {
				return true
			}
		}
	}
	return false
}

// BusyReason describes a file that is being written, or returns "".
func (n *Node) BusyReason(now time.Time, isOpen func(process.FileID) bool) string {
	for _, d := range n.Dirs {
		if why := d.BusyReason(now, isOpen); why != "" {
			return fmt.Sprintf("rank %d: %s", d.Rank, why)
		}
	}
	return ""
}

// SkipFrozenPeriod accounts for a period without scans in which the program was frozen. Such a pause does not mean that
// a save has ended, so the times of a save in progress are shifted by its duration.
func (n *Node) SkipFrozenPeriod(frozen time.Duration) {
	for _, d := range n.Dirs {
		if !d.changedAt.IsZero() {
			d.changedAt = d.changedAt.Add(frozen)
		}
		d.scannedAt += frozen.Milliseconds()
		for name, w := range d.unrecorded {
			d.unrecorded[name] = saves.Write{Begin: w.Begin + frozen.Milliseconds(), End: w.End + frozen.Milliseconds()}
		}
	}
}

// Begin starts a save. committed is the step of the attempt's newest checkpoint, or 0.
func (n *Node) Begin(committed int) {
	n.signalledAt = time.Time{}
	for _, d := range n.Dirs {
		d.Begin(committed)
	}
}

// MarkRequested records that the program is about to be signalled. workers returns the number of recipients that use a
// directory.
func (n *Node) MarkRequested(now time.Time, workers func(*Dir) int) {
	n.signalledAt = now
	n.signalCount++
	for _, d := range n.Dirs {
		if count := workers(d); count > 0 {
			d.MarkRequested(count)
		}
	}
}

// reportsSeries reports whether this member reports the series. It does not if another member sees the same files and
// reports them.
func (n *Node) reportsSeries() bool { return n.Settings.SharedDir == "" || n.First == 0 }

// longPause returns saves.LongPause in milliseconds.
func (n *Node) longPause() int64 { return saves.LongPause * n.Settings.Settle.Milliseconds() }

// change is a file or folder that the program has written.
type change struct {
	saves.Write
	dir    *Dir
	name   string
	parsed fileName
	entry  *entry
	// identical is true if the content is known to be unchanged.
	identical bool
}

// modified returns when the content was written. That is before the change if an older file was renamed to a backup.
func (c change) modified() int64 {
	return c.End - millis(max(0, c.entry.ctime-c.entry.modified))
}

// compareChanges orders the changes of one burst by their step, and then by time.
func compareChanges(a, b change) int {
	return cmp.Or(
		checkpoint.NaturalOrder(a.parsed.step, b.parsed.step),
		cmp.Compare(a.End, b.End),
		cmp.Compare(a.entry.ctime, b.entry.ctime),
		checkpoint.NaturalOrder(a.name, b.name),
	)
}

// record adds the finished changes to their series.
func (n *Node) record(now int64, finished func(*Dir, string) bool) {
	var changes []change
	for _, d := range n.Dirs {
		d.recordDeletions(now)
		changes = append(changes, d.takeChanges(finished)...)
	}
	if n.reportsSeries() {
		compareContents(changes)
	}
	slices.SortFunc(changes, func(a, b change) int { return cmp.Compare(a.Begin, b.Begin) })
	for len(changes) > 0 { // a late scan can find several bursts
		burst, count := firstBurst(changes, n.Settings.Settle.Milliseconds())
		burst.Asked = n.signalCount > 0
		n.recordBurst(now, burst, changes[:count])
		changes = changes[count:]
	}
	n.summary = nil
}

// firstBurst returns the period of the first burst among changes that are sorted by Begin, and how many belong to it.
func firstBurst(changes []change, settle int64) (burst saves.Write, count int) {
	burst = changes[0].Write
	for count = 1; count < len(changes) && changes[count].Begin-burst.End < settle; count++ {
		burst.End = max(burst.End, changes[count].End)
	}
	return burst, count
}

func (n *Node) recordBurst(now int64, burst saves.Write, changes []change) {
	n.wroteAt = now
	slices.SortFunc(changes, compareChanges)
	for _, c := range changes {
		s := c.dir.seriesOf(c.name)
		if rank := c.dir.markerRank(c.name); rank != "" {
			c.dir.round.addMarker(s, c, rank, burst)
		} else {
			s.add(c.name, c.parsed, burst, n.signalCount, n.longPause())
			c.dir.round.addFile(c)
		}
		s.recordedAt = now
		s.wroteAt = c.End
		s.modified = c.modified()
		unchanged := c.identical && !endsInNumber.MatchString(c.name)
		s.constant = unchanged && (s.constant || s.Files == 1)
	}
	for _, d := range n.Dirs {
		d.round.endBurst(d)
	}
}

// recordDeletions updates the series whose files are gone, and drops those series if there are too many.
func (d *Dir) recordDeletions(now int64) {
	for kind, s := range d.series {
		s.recordDeletion(d, now)
		goneEarlier := s.deletedName != "" && s.deletedAt < now
		if goneEarlier && kind != markerKind && len(d.series) > maxHistories {
			delete(d.series, kind)
		}
	}
}

// takeChanges removes the finished paths from unrecorded, and returns those that count as part of a save.
func (d *Dir) takeChanges(finished func(*Dir, string) bool) []change {
	var changes []change
	for name, w := range d.unrecorded {
		if !finished(d, name) {
			continue
		}
		delete(d.unrecorded, name)
		e := d.entries[name]
		if e == nil || d.mayBeRenamed(name) || d.isOptional(name) || name == d.background.stateFile {
			continue
		}
		if e.mode.IsDir() {
			name += "/"
		}
		changes = append(changes, change{Write: w, dir: d, name: name, parsed: parseName(name), entry: e})
	}
	if len(d.unrecorded) == 0 {
		d.unrecorded = nil
	}
	return changes
}
