package savedir

import (
	"maps"
	"path"
	"slices"
	"strings"

	"github.com/gangd/gangd/internal/gang/saves"
	"github.com/gangd/gangd/internal/store/checkpoint"
	"github.com/gangd/gangd/plugins/driver/process"
)

// round tracks the ranks of a directory in which each rank writes its own marker.
//
// A round ends when all ranks have written the same number of markers. By then, a fast rank may have started its next
// save, which would make the directory inconsistent. The keeper cannot tell which rank wrote a file. The only
// evidence of such an overrun is therefore a file that has more writes than the round has saves.
//
// Invariants: no count in markers exceeds saves, and endedSaves <= saves. If open is true, endedSaves < saves.
type round struct {
	// markers counts the markers that each rank has written in this attempt. saves is the highest of those counts,
	// and endedSaves is the value that saves had when the last round ended.
	markers           map[string]int
	saves, endedSaves int
	// versions holds the version of each rank's newest marker.
	versions map[string]version
	// steps holds the steps of recent saves. newStep is true if the latest step was not already among them. That step
	// then identifies the latest save.
	steps   []string
	newStep bool
	// firstRank is the rank that began the round. open is true if it did so in an earlier burst.
	firstRank string
	open      bool
	// writes counts the writes of each path. Its key is the path with any labeled step number, as in "step-20",
	// replaced by 0. All writes before the round was open count as one.
	writes map[string]pathWrites
	// keys maps a file to its key in writes, to find its writes after its folder has been renamed.
	keys map[process.FileID]string
	// moved is the folder of markers that this burst has renamed, if any.
	moved *folderMove
	// overrun is the reason why the last round did not end with a complete save, or "".
	overrun string
}

// pathWrites counts the writes of a path in a round. The other fields describe the latest write.
type pathWrites struct {
	name     string
	count    int
	modified int64
	version  version
}

func (w pathWrites) deletedFrom(d *Dir) bool { return d.entries[path.Clean(w.name)] == nil }

// folderMove describes the rename of a folder that holds markers.
type folderMove struct {
	from, to string
	// endedCtime is the change time of the folder's last marker if that marker's round had ended, and otherwise zero.
	endedCtime int64
}

// addMarker counts a rank's marker, and adds it to the series unless the rank is behind.
func (r *round) addMarker(s *series, c change, rank string, w saves.Write) {
	if r.markers == nil {
		r.markers = make(map[string]int)
		r.versions = make(map[string]version)
	}
	step := c.dir.markerStep(c.name)
	old := s.current[rank]
	moved := old != c.name && path.Base(old) == path.Base(c.name) && r.versions[rank] == c.entry.version
	if step == "" && moved {
		s.current[rank] = c.name
		s.Name = c.name
		s.deletedName = ""
		r.recordMove(old, c.name)
		return
	}
	if step != "" {
		step += maskNumbers(path.Dir(c.name)) // distinguishes tmp-step-1 from step-1
	}
	r.versions[rank] = c.entry.version
	r.markers[rank]++
	if r.markers[rank] > r.saves {
		r.saves++
		r.firstRank = rank
		r.newStep = step != "" && !slices.Contains(r.steps, step)
		r.steps = appendBounded(r.steps, step, maxEarlier)
		s.begin(w, c.parsed)
	} else if r.newStep && step == r.steps[len(r.steps)-1] {
		r.markers[rank] = r.saves // the rank has skipped a save, or a renamed marker was counted twice
	}
	if r.markers[rank] == r.saves {
		s.current[rank] = c.name
		s.Name = c.name
		s.Files++
		s.latest().End = w.End
	}
}

// recordMove derives the renamed folder from the old and the new path of a marker in it.
func (r *round) recordMove(from, to string) {
	for path.Base(from) == path.Base(to) {
		from = path.Dir(from)
		to = path.Dir(to)
	}
	r.moved = &folderMove{from: from, to: to}
	if r.saves > r.endedSaves {
		return
	}
	for _, v := range r.versions {
		r.moved.endedCtime = max(r.moved.endedCtime, v.ctime)
	}
}

// addFile counts a write of a path other than a marker.
func (r *round) addFile(c change) {
	if c.identical || !c.dir.marksEachRank() || len(r.writes) > checkpoint.MaxEntries {
		return
	}
	if r.writes == nil {
		r.writes = make(map[string]pathWrites)
		r.keys = make(map[process.FileID]string)
	}
	v := c.entry.version
	count := 1
	oldKey := r.keys[v.file]
	old, known := r.writes[oldKey]
	if known && path.Base(old.name) == path.Base(c.name) && old.deletedFrom(c.dir) { // its folder was renamed
		count = old.count
		if r.open && !v.mode.IsDir() && !v.sameContent(old.version) {
			count++
		}
		delete(r.writes, oldKey)
	}
	key := stepNumber.ReplaceAllStringFunc(c.name, maskNumbers)
	if r.open {
		count += r.writes[key].count
	}
	if len(r.keys) <= checkpoint.MaxEntries {
		r.keys[v.file] = key
	}
	r.writes[key] = pathWrites{name: c.name, count: count, modified: c.modified(), version: v}
}

// followMove drops the writes of files that belong to an ended round and have only been moved. A file that was
// replaced before the move has a new inode, so its earlier writes are found by name.
func (r *round) followMove(d *Dir, m folderMove) {
	for key, w := range r.writes {
		rest, inside := strings.CutPrefix(w.name, m.to+"/")
		old := path.Join(m.from, rest)
		switch {
		case !inside:
		case m.endedCtime > 0 && (w.version.mode.IsDir() || w.version.ctime <= m.endedCtime):
			delete(r.writes, key)
		case r.open && !w.version.mode.IsDir() && d.entries[old] == nil:
			w.count += r.writes[old].count
			r.writes[key] = w
		}
	}
}

// endBurst ends the round if all ranks have written the same number of markers. The order of writes within a burst is unknown.
func (r *round) endBurst(d *Dir) {
	if r.moved != nil {
		r.followMove(d, *r.moved)
		r.moved = nil
	}
	if !r.open {
		maps.DeleteFunc(r.writes, func(_ string, w pathWrites) bool { return w.deletedFrom(d) })
	}
	markers := d.series[markerKind]
	r.open = r.saves > r.endedSaves
	if r.open && markers.Files >= max(d.ranks, len(r.markers)) {
		r.end(d, markers)
	}
}

// end ends the round. It looks for files that are ahead of the markers, and carries them into the next round.
func (r *round) end(d *Dir, markers *series) {
	declared := d.markerStep(markers.Name)
	ahead := make(map[string]pathWrites)
	why := "" // keep the lexically greatest message, so that the result does not depend on map order
	for key, w := range r.writes {
		step := parseName(w.name).step
		ofLaterStep := maskNumbers(step) == maskNumbers(declared) && checkpoint.NaturalOrder(step, declared) > 0
		ofFirst := r.namesFirstRank(w.name, declared)
		switch {
		case w.deletedFrom(d):
			if (ofFirst || r.isFirstRanksShard(d, key)) && r.saves == r.endedSaves+1 && w.modified > markers.previousEnd() {
				why = max(why, shorten(w.name)+" was deleted before every rank had written its marker")
			}
		case w.count > r.saves-r.endedSaves || ofLaterStep:
			why = max(why, shorten(w.name)+" was written again before every rank had written its marker")
			if ofFirst { // carry over only the first rank's files: a slow rank's file would seem ahead in every round
				w.count = 1
				ahead[key] = w
			}
		}
	}
	for _, name := range markers.current {
		if d.markerStep(name) != declared {
			why = shorten(name) + " and " + shorten(markers.Name) + " are markers of different steps"
		}
	}
	r.endedSaves = r.saves
	r.open = false
	r.writes = ahead
	r.keys = make(map[process.FileID]string)
	r.overrun = why
}

// namesFirstRank reports whether a path, apart from its step, has the number of the first rank and of no other.
func (r *round) namesFirstRank(name, step string) bool {
	withoutStep := strings.Replace(stepNumber.ReplaceAllString(name, "/"), step, "", 1)
	numbers := numberPattern.FindAllString(withoutStep, -1)
	isOtherRank := func(n string) bool { return n != r.firstRank && r.markers[n] > 0 }
	return slices.Contains(numbers, r.firstRank) && !slices.ContainsFunc(numbers, isOtherRank)
}

// isFirstRanksShard reports whether a path is a shard of the round's first rank. It is if replacing that rank's
// number with another rank's yields a path that was written in this round and still exists.
func (r *round) isFirstRanksShard(d *Dir, key string) bool {
	for _, at := range numberPattern.FindAllStringIndex(key, -1) {
		if key[at[0]:at[1]] != r.firstRank {
			continue
		}
		for rank := range r.markers {
			w, written := r.writes[key[:at[0]]+rank+key[at[1]:]]
			if written && rank != r.firstRank && !w.deletedFrom(d) {
				return true
			}
		}
	}
	return false
}
