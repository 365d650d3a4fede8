package savedir

import (
	"cmp"
	"fmt"
	"maps"
	"path"
	"slices"
	"strings"
	"time"

	"github.com/gangd/gangd/internal/gang"
)

// Where a save may only have paused, the gang waits this many settle times for more.
const (
	lingerFirstSave    = 3
	lingerMissingFiles = 10
)

// history is what earlier saves tell of the next one.
type history struct {
	// previous describes the last save: nil if there was none, empty if this directory had no part in it.
	previous shape
	// writer is true if it answered the last signal, or took part in the last two saves.
	writer bool
}

// Status is the progress of a save in one directory.
type Status struct {
	// Waiting says why the save is incomplete; it is empty once the save has settled.
	Waiting string
	Written bool
	// Idle is true if no save has begun.
	Idle bool
	// Linger is how long more files may still be expected.
	Linger time.Duration
}

// Status judges a directory that is not Busy. required says that it must take part in the
// save even if it has not done so before.
func (d *Dir) Status(required bool) Status {
	written := d.written()
	s := Status{Written: len(written) > 0, Waiting: cmp.Or(d.missingFile(written), d.unfinishedDirectory()), Linger: d.linger(written)}
	s.Idle = !s.Written && s.Waiting == "" && !slices.ContainsFunc(d.changedSince(d.baseline), isPartial)
	layout := d.settings.Layout
	if !s.Written && (required || layout == gang.LayoutPerRank || layout != gang.LayoutShared && d.history.writer) {
		s.Waiting = cmp.Or(s.Waiting, "no new file in GANGD_CHECKPOINT_DIR")
	}
	return s
}

// missingFile names what the written files are certain to lack.
func (d *Dir) missingFile(written []string) string {
	counts, newestData := shapeOf(written), ""
	for _, name := range written {
		if p := pattern(name); d.history.previous[p] == d.workers && counts[p] < d.workers {
			return fmt.Sprintf("only %d of %d workers have written a file like %s", counts[p], d.workers, name)
		}
		if path.Ext(name) == dcpData && (newestData == "" || d.entries[name].burst >= d.entries[newestData].burst) {
			newestData = name
		}
	}
	finalizes := func(name string) bool { return path.Ext(name) == dcpMetadata && path.Dir(name) == path.Dir(newestData) }
	if d.Rank == 0 && newestData != "" && !slices.ContainsFunc(written, finalizes) {
		return path.Join(path.Dir(newestData), dcpMetadata) + " has not been written"
	}
	return ""
}

// unfinishedDirectory names a new directory that has only some of the files of its predecessor,
// such as checkpoint-60 after checkpoint-40.
func (d *Dir) unfinishedDirectory() string {
	siblings := make(map[string][]string)
	for name, e := range d.entries {
		parent := d.entries[path.Dir(name)]
		if e.mode.IsDir() && !isTemporary(name) && (parent == nil || parent.born <= d.committed) {
			siblings[series(name)] = append(siblings[series(name)], name)
		}
	}
	for _, key := range slices.Sorted(maps.Keys(siblings)) {
		names := siblings[key]
		slices.SortFunc(names, func(a, b string) int { return cmp.Or(d.entries[b].born-d.entries[a].born, naturalOrder(b, a)) })
		if len(names) < 2 || d.entries[names[0]].born <= d.committed {
			continue
		}
		newest, predecessor := names[0], names[1]
		have, _ := d.ownFiles(newest)
		want, lastBurst := d.ownFiles(predecessor)
		if lacking := firstLacking(have, want); lacking != "" && lastBurst < d.entries[newest].born {
			return fmt.Sprintf("%s is incomplete: it has no file like %s", newest, path.Join(predecessor, lacking))
		}
	}
	return ""
}

// ownFiles returns the relative paths of what this directory's ranks wrote below dir, and when they last did.
func (d *Dir) ownFiles(dir string) (names []string, lastBurst int) {
	for name, e := range d.entries {
		if relative, below := strings.CutPrefix(name, dir+"/"); below && e.origin == own && !e.mode.IsDir() && !isLog(name) && !isPartial(name) {
			names, lastBurst = append(names, relative), max(lastBurst, e.burst)
		}
	}
	slices.Sort(names)
	return names, lastBurst
}

// firstLacking returns a file of want without a counterpart in have. It returns "" if have
// contains other files too, because that is another kind of save.
func firstLacking(have, want []string) string {
	got, wanted := shapeOf(have), shapeOf(want)
	for p, count := range got {
		if count > wanted[p] {
			return ""
		}
	}
	for _, name := range want {
		if p := pattern(name); got[p] < wanted[p] && !slices.Contains(have, name) {
			return name
		}
	}
	return ""
}

func (d *Dir) linger(written []string) time.Duration {
	short, long := lingerFirstSave*d.settings.Settle, lingerMissingFiles*d.settings.Settle
	previous := d.history.previous
	switch {
	case slices.ContainsFunc(d.changedSince(d.baseline), isTemporary):
		return long
	case previous == nil && len(written) < max(d.workers, 1):
		return long
	case previous == nil:
		return short
	}
	counts := shapeOf(written)
	for p, count := range previous {
		// Without a signal, the last checkpoint may have collected several saves.
		if counts[p] == 0 || d.workers > 0 && counts[p] < count {
			return long
		}
	}
	return 0
}
