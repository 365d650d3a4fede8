package savedir

import (
	"cmp"
	"fmt"
	"io/fs"
	"os"
	"slices"
	"time"

	"github.com/gangd/gangd/internal/gang/saves"
	"github.com/gangd/gangd/internal/nomad/taskconfig"
	"github.com/gangd/gangd/internal/store/checkpoint"
	"github.com/gangd/gangd/plugins/driver/process"
)

// Dir tracks the checkpoint directory of one rank, or of one node, through an attempt. It is not safe for concurrent
// use. The package comment defines its terms.
//
// The map entries always equals the latest listing. The burst numbers are ordered: committedBurst <= baselineBurst <=
// requestedBurst <= burst, and no entry belongs to a later burst.
type Dir struct {
	// Rank is the first rank that uses the directory.
	Rank int
	// Parent is the directory that contains the checkpoint directory under the name Base. Scanning does not need it.
	Parent *os.Root
	// Path is where the program sees the directory.
	Path string
	// Unprivileged is true if the program cannot act as root. It may still be able to move a file that only
	// root can read into the directory, such as an operator's secret. A snapshot refuses such a file.
	Unprivileged bool

	// files is Parent as a file system.
	files fs.FS
	// ranks is the number of ranks that share the directory.
	ranks    int
	settings taskconfig.Checkpoint
	entries  map[string]*entry
	// final is true once the program has succeeded.
	final bool
	// choseMerged is Member.ChoseMerged.
	choseMerged bool
	// removed holds the deletions to store in the next tree's Removed field.
	removed checkpoint.Removals
	// clock is the checkpoint.File.Seen value of the latest scan. It is never less than that of a restored file.
	clock int64
	// shared holds the restored files that other directories have hard links to. overwritten is the name of such a
	// file that has changed.
	shared      map[process.FileID]sharedFile
	overwritten string

	// burst is the number of the current burst. A burst is a period of writing that ends with a pause of one settle
	// time. Restored files belong to burst 0.
	burst int
	// settled is true once the current burst has ended.
	settled bool
	// committedBurst is the last burst of the newest checkpoint. Only the bursts after baselineBurst belong to the
	// current save.
	committedBurst, baselineBurst int
	changedAt                     time.Time
	lastChanged                   string
	// signalledWorkers is how many processes were signalled for this save.
	signalledWorkers int
	// requestedBurst is the last burst before that signal.
	requestedBurst int

	history history
	// pending describes the latest snapshot, until the leader reports whether it was committed.
	pending *pendingSave
	// latestContents is the set that LatestContents returns.
	latestContents map[checkpoint.Content]bool
	background     background

	// series numbers the saves of each kind of file. It is keyed by kind.
	series map[string]*series
	// digests holds the SHA-256 of small files as of when they were last recorded or restored.
	digests map[string]string
	// round is used only if each rank writes its own marker.
	round round
	// unrecorded holds the paths whose writes have not been added to a series yet. They are added once no directory
	// of the Node is being written. It is nil if nothing has changed.
	unrecorded map[string]saves.Write
	scannedAt  int64 // Unix milliseconds
}

// history describes the directory's part in the newest checkpoint.
type history struct {
	// newFiles is how many files the directory had written since the previous checkpoint.
	newFiles int
	series   []checkpoint.History // set only in a Plan
}

// entry holds the state of one path. createdBurst <= burst, and both are 0 for a restored path that has not changed.
type entry struct {
	version
	// createdBurst is the burst in which the path appeared, and burst is the one in which it last changed.
	createdBurst, burst int
	// seenAt is the value of Dir.clock at the last change. wroteAt is the file system's time of that change, in Unix
	// nanoseconds.
	seenAt, wroteAt int64
	// content is zero until this version has been uploaded.
	content checkpoint.Content
	origin  origin
	// copyOf is the SHA-256 of a borrowed file. It is cleared once the program is known to have changed the content,
	// rather than only touched the file.
	copyOf string
	// superseded is true if keep = "newest" has left this version out of a checkpoint.
	superseded bool
	// diskFullBurst is the last burst in which the file was written while the disk was full, or 0.
	diskFullBurst int
}

// origin determines which directory saves an entry.
type origin int

const (
	own origin = iota
	// inherited is a restored entry that was written with another world size, and that this directory saves.
	inherited
	// borrowed is a restored entry that another directory saves, unless it changes here.
	borrowed
	// replica is a borrowed file that several directories of this node have. New permissions or links do not count as a change.
	replica
)

func (e *entry) savedHere() bool { return e.origin == own || e.origin == inherited }

// Changes reports which kinds of file a scan found changed.
type Changes struct{ Files, Logs bool }

// Scan reads the directory again.
func (d *Dir) Scan(now time.Time) (Changes, error) {
	files, err := list(d.files, d.final)
	if err != nil {
		return Changes{}, err
	}
	if d.settled {
		d.burst++
		d.settled = false
	}
	var found Changes
	record := func(name string) {
		if d.treatsAsLog(name) {
			found.Logs = true
			return
		}
		found.Files = true
		if !d.background.replacesState(name) {
			d.recordChange(name, files[name], now)
		}
	}
	for name := range d.entries {
		if _, exists := files[name]; !exists {
			d.dropDeleted(name, files)
			record(name)
		}
	}
	d.clock = max(d.clock+1, now.UnixNano())
	for name, v := range files {
		if d.update(name, v) {
			d.background.observe(name, v, now, d.settings.Settle)
			record(name)
		}
	}
	d.checkShared(files, found == Changes{})
	d.settled = !now.Before(d.SettledAt())
	if !d.settled {
		d.markTruncated()
	}
	d.scannedAt = now.UnixMilli()
	return found, nil
}

// treatsAsLog reports whether a file is a log by its name, or by how it is written.
func (d *Dir) treatsAsLog(name string) bool { return isLog(name) || d.background.logs[name] }

// recordChange records a change to a path. It uses the file system's timestamp, because the scan may be late. The
// zero version means a deletion.
func (d *Dir) recordChange(name string, v version, now time.Time) {
	d.changedAt = now
	d.lastChanged = name
	if d.unrecorded == nil {
		d.unrecorded = make(map[string]saves.Write)
	}
	if v == (version{}) {
		delete(d.unrecorded, name)
		return
	}
	at := min(max(millis(v.ctime), d.scannedAt), now.UnixMilli())
	d.unrecorded[name] = saves.Write{Begin: cmp.Or(d.unrecorded[name].Begin, at), End: at}
}

func millis(nanoseconds int64) int64 { return time.Duration(nanoseconds).Milliseconds() }

// update records the version of a path, and reports whether the program has written it.
func (d *Dir) update(name string, v version) bool {
	e := d.entries[name]
	switch {
	case e == nil || e.mode.Type() != v.mode.Type():
		d.entries[name] = &entry{version: v, createdBurst: d.burst, burst: d.burst, seenAt: d.clock, wroteAt: v.ctime}
		delete(d.removed, name)
		return true
	case e.same(v) || e.origin == replica && e.sameContent(v):
		e.version = v
	case v.mode.IsDir(): // a directory's changes are detected from its entries
		e.version = v
		e.seenAt = d.clock
	default:
		if e.file != v.file || e.bytes != v.bytes {
			e.copyOf = ""
		}
		*e = entry{version: v, createdBurst: e.createdBurst, burst: d.burst, seenAt: d.clock, wroteAt: v.ctime, copyOf: e.copyOf, diskFullBurst: e.diskFullBurst}
		return true
	}
	return false
}

// changedSince returns the sorted files and links, other than logs, that changed after a burst.
func (d *Dir) changedSince(burst int) []string {
	var names []string
	for name, e := range d.entries {
		if e.burst > burst && !e.mode.IsDir() && !d.treatsAsLog(name) {
			names = append(names, name)
		}
	}
	slices.Sort(names)
	return names
}

// completedFiles returns the files that the current save has completed.
func (d *Dir) completedFiles() []string {
	return slices.DeleteFunc(d.changedSince(d.baselineBurst), d.mayBeRenamed)
}

// Written reports whether the current save has completed a file.
func (d *Dir) Written() bool { return len(d.completedFiles()) > 0 }

// SettledAt returns when the directory settled, or when it will settle unless it changes again.
func (d *Dir) SettledAt() time.Time { return d.changedAt.Add(d.settings.Settle) }

// Version returns a number that changes whenever the program writes a file other than a log.
func (d *Dir) Version() int64 { return max(1, d.changedAt.UnixMilli()) }

// BusyReason describes a file that is being written, or returns "". isOpen reports whether a process has a file open
// for writing.
func (d *Dir) BusyReason(now time.Time, isOpen func(process.FileID) bool) string {
	if now.Before(d.SettledAt()) {
		return fmt.Sprintf("%s changed within the last %v; if that never ends, name logs *.log, save less often, or lower settle in the checkpoint block (gangd_checkpoint_settle in a Nomad job)", d.lastChanged, d.settings.Settle)
	}
	for _, name := range d.changedSince(d.baselineBurst) {
		if !d.background.replacesState(name) && isOpen(d.entries[name].file) {
			return name + " is still open for writing"
		}
	}
	return ""
}

// Begin starts a save, to which all changes since the newest checkpoint belong. committed
// is the step of that checkpoint, or 0.
func (d *Dir) Begin(committed int) {
	if d.pending != nil && d.pending.step == committed {
		d.committedBurst = d.pending.burst
		d.history = d.pending.history
		d.pending = nil
	}
	d.baselineBurst = d.committedBurst
	d.requestedBurst = d.committedBurst
	d.signalledWorkers = 0
	d.background = background{}
}

// MarkRequested records that the given number of workers are about to be signalled. Only later changes count as the
// response.
func (d *Dir) MarkRequested(workers int) {
	d.baselineBurst = d.burst
	d.requestedBurst = d.burst
	d.signalledWorkers = workers
	d.settled = true
}

// ChangedSinceRequest reports whether a file has changed since MarkRequested or, without a request, since the newest
// checkpoint.
func (d *Dir) ChangedSinceRequest() bool { return len(d.changedSince(d.requestedBurst)) > 0 }

// WithdrawRequest makes all changes since the newest checkpoint count again.
func (d *Dir) WithdrawRequest() { d.baselineBurst = d.committedBurst }
