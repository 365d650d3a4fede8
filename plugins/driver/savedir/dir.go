package savedir

import (
	"fmt"
	"maps"
	"os"
	"path"
	"path/filepath"
	"slices"
	"time"

	"github.com/gangd/gangd/internal/nomad/taskconfig"
)

// Where a save may only have paused, the gang waits this many settle times for more.
const (
	lingerFirstSave    = 3
	lingerMissingFiles = 10
)

// Name returns the name of a rank's directory within the run's checkpoint directory.
func Name(rank int) string { return fmt.Sprintf("rank-%d", rank) }

// Dir tracks the directory of one rank through an attempt. Its methods take the
// run's checkpoint directory as root. It is not safe for concurrent use.
type Dir struct {
	rank     int
	path     string // absolute
	settings taskconfig.Checkpoint

	// borrowed are restored files of other ranks. aliases are those of them whose
	// changes another rank's Dir reports, because they are hard links to its files.
	borrowed, aliases listing
	// superseded are files that an earlier checkpoint has left out.
	superseded listing
	// previous describes the last save: nil if there was none, empty if this rank wrote nothing.
	previous shape

	// The directory at the last snapshot, at the start of this save, and at the last scan.
	saved, baseline, current listing
	changedAt                time.Time
	lastChanged              string
	// workers is how many processes were signalled for this save.
	workers    int
	background background
}

// Status is the progress of a save in one directory.
type Status struct {
	// Waiting says why the save is incomplete; it is empty once the save has settled.
	Waiting string
	Written bool
	// Linger is how long more files may still be expected.
	Linger time.Duration
}

func (d *Dir) list(root *os.Root) (listing, error) {
	files, err := list(root, Name(d.rank))
	maps.DeleteFunc(files, func(name string, v version) bool {
		return d.borrowed[name] == v || d.aliases[name].inode == v.inode || d.background.logs[name]
	})
	return files, err
}

// Scan reads the directory again.
func (d *Dir) Scan(root *os.Root, now time.Time) error {
	files, err := d.list(root)
	if err != nil {
		return err
	}
	d.extendStreaks(files, now)
	changed := append(files.changedSince(d.current), d.current.changedSince(files)...)
	if changed = slices.DeleteFunc(changed, d.background.replacesState); len(changed) > 0 {
		d.changedAt, d.lastChanged = now, changed[0]
	}
	d.current = files
	return nil
}

// Busy names a file that is being written, or returns "". isOpen reports whether a
// process has the file with that absolute path open for writing.
func (d *Dir) Busy(now time.Time, isOpen func(string) bool) string {
	if now.Sub(d.changedAt) < d.settings.Settle {
		return fmt.Sprintf("%s changed within the last %v (checkpoint_settle)", d.lastChanged, d.settings.Settle)
	}
	for _, name := range d.current.changedSince(d.baseline) {
		if !d.background.replacesState(name) && isOpen(filepath.Join(d.path, name)) {
			return name + " is still open for writing"
		}
	}
	return ""
}

// Request notes that so many workers are about to be signalled: only later
// changes answer it. Without a request, all changes since the last snapshot count.
func (d *Dir) Request(workers int) { d.baseline, d.workers = d.current, workers }

// WithdrawRequest makes all changes since the last snapshot count again.
func (d *Dir) WithdrawRequest() { d.baseline = d.saved }

// Written reports whether the rank has completed a file in this save.
func (d *Dir) Written() bool { return len(d.written()) > 0 }

func (d *Dir) written() []string {
	return slices.DeleteFunc(d.current.changedSince(d.baseline), isTemporary)
}

// Status judges a directory that is not Busy. required says that the rank must
// write even if it has not done so before.
func (d *Dir) Status(required bool) Status {
	written := d.written()
	return Status{Written: len(written) > 0, Waiting: d.missing(written, required), Linger: d.linger(written)}
}

// missing names what a save is certain to lack.
func (d *Dir) missing(written []string, required bool) string {
	layout := d.settings.Layout
	required = required || layout == taskconfig.LayoutPerRank || layout == taskconfig.LayoutAuto && len(d.previous) > 0
	if len(written) == 0 && required {
		return "no new file in GANGD_CHECKPOINT_DIR"
	}
	counts, finalized := shapeOf(written), make(map[string]bool)
	for _, name := range written {
		if path.Ext(name) == dcpMetadata {
			finalized[path.Dir(name)] = true
		}
	}
	for _, name := range written {
		if d.rank == 0 && path.Ext(name) == dcpData && !finalized[path.Dir(name)] {
			return path.Join(path.Dir(name), dcpMetadata) + " has not been written"
		}
		if p := pattern(name); d.previous[p] == d.workers && counts[p] < d.workers {
			return fmt.Sprintf("only %d of %d workers have written a file like %s", counts[p], d.workers, name)
		}
	}
	return ""
}

func (d *Dir) linger(written []string) time.Duration {
	short, long := lingerFirstSave*d.settings.Settle, lingerMissingFiles*d.settings.Settle
	switch {
	case slices.ContainsFunc(d.current.changedSince(d.baseline), isTemporary):
		return long
	case d.previous == nil && len(written) < max(d.workers, 1):
		return long
	case d.previous == nil:
		return short
	}
	counts := shapeOf(written)
	for p, count := range d.previous {
		if counts[p] < count {
			return long
		}
	}
	return 0
}

// selected returns the files of the checkpoint: everything but temporary files and
// the predecessors of what was just written, such as step-10 beside a new step-20.
func (d *Dir) selected() listing {
	written := d.written()
	if len(written) == 1 && d.workers == 1 && len(d.previous) <= 1 && path.Dir(written[0]) == "." {
		return listing{written[0]: d.current[written[0]]} // a single state file replaces all others
	}
	series := func(name string) string { return path.Join(path.Dir(name), pattern(path.Base(name))) }
	touched, existed := withParents(written), withParents(slices.Collect(maps.Keys(d.baseline)))
	continued := make(map[string]bool)
	for name := range touched {
		if !existed[name] {
			continued[series(name)] = true
		}
	}
	files := maps.Clone(d.current)
	maps.DeleteFunc(files, func(name string, v version) bool {
		for part := name; part != "." && !touched[part]; part = path.Dir(part) {
			if continued[series(part)] {
				return true
			}
		}
		return isTemporary(name) || d.superseded[name] == v
	})
	return files
}
