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

// round follows the ranks of a directory that write a marker each. A round ends when all have
// written equally many. A fast rank may have begun its next save by then. Files have no known
// writer, so the evidence of that is a file with more writes than the round has saves.
type round struct {
	// markers counts those of each rank in this attempt. saves is the highest count, and ended its value after the last round.
	markers      map[string]int
	saves, ended int
	// versions has the newest marker of each rank.
	versions map[string]version
	// steps has those of recent saves. newStep is true if the latest was not among them, so that it identifies the save.
	steps   []string
	newStep bool
	// first is the rank that began the round, and open is true if it did so in an earlier burst.
	first string
	open  bool
	// writes counts those of each path, without its labelled step. All before the round was open count as one.
	writes map[string]pathWrites
	// keys finds the writes of a file whose folder has been renamed.
	keys map[process.FileID]string
	// moved is the folder of markers that this burst has renamed, if any.
	moved *folderMove
	// overrun says why the last round did not end with a whole save, or is "".
	overrun string
}

type pathWrites struct {
	name     string
	count    int
	modified int64
	version  version
}

type folderMove struct {
	from, to string
	// ended is the change time of its last marker if their round had ended, and otherwise zero.
	ended int64
}

// addMarker counts a rank's marker, and adds it to the series unless the rank is behind.
func (r *round) addMarker(s *series, c change, rank string, w saves.Write) {
	if r.markers == nil {
		r.markers, r.versions = make(map[string]int), make(map[string]version)
	}
	step := c.dir.markerStep(c.name)
	if step != "" {
		step += pattern(path.Dir(c.name)) // tells tmp-step-1 from step-1
	} else if old := s.current[rank]; old != c.name && path.Base(old) == path.Base(c.name) && r.versions[rank] == c.entry.version {
		s.current[rank], s.Name, s.deleted = c.name, c.name, "" // its folder was renamed
		m := &folderMove{from: old, to: c.name}
		for path.Base(m.from) == path.Base(m.to) {
			m.from, m.to = path.Dir(m.from), path.Dir(m.to)
		}
		if r.moved = m; r.saves == r.ended {
			for _, v := range r.versions {
				m.ended = max(m.ended, v.changed)
			}
		}
		return
	}
	r.versions[rank] = c.entry.version
	if r.markers[rank]++; r.markers[rank] > r.saves {
		r.saves, r.first, r.newStep = r.saves+1, rank, step != "" && !slices.Contains(r.steps, step)
		r.steps = append(r.steps[max(0, len(r.steps)+1-maxEarlier):], step)
		s.begin(w, c.parsed)
	} else if r.newStep && step == r.steps[len(r.steps)-1] {
		r.markers[rank] = r.saves // it has skipped a save, or a renamed marker was counted twice
	}
	if r.markers[rank] == r.saves {
		s.current[rank], s.Name, s.Files, s.latest().End = c.name, c.name, s.Files+1, w.End
	}
}

func (r *round) addFile(c change) {
	if c.identical || !c.dir.marksEachRank() || len(r.writes) > checkpoint.MaxEntries {
		return
	}
	if r.writes == nil {
		r.writes, r.keys = make(map[string]pathWrites), make(map[process.FileID]string)
	}
	key, count := stepNumber.ReplaceAllStringFunc(c.name, pattern), 1
	v := c.entry.version
	oldKey := r.keys[v.file]
	if old, known := r.writes[oldKey]; known && path.Base(old.name) == path.Base(c.name) && c.dir.entries[path.Clean(old.name)] == nil {
		if count = old.count; r.open && !v.mode.IsDir() && !v.sameContent(old.version) {
			count++
		}
		delete(r.writes, oldKey)
	}
	if r.open {
		count += r.writes[key].count
	}
	if len(r.keys) <= checkpoint.MaxEntries {
		r.keys[v.file] = key
	}
	r.writes[key] = pathWrites{c.name, count, c.modified(), v}
}

// followMove forgets the files of an ended round that have only moved. A file that was replaced
// before the move has a new inode, so its earlier writes are found by name.
func (r *round) followMove(d *Dir, m folderMove) {
	for key, w := range r.writes {
		rest, inside := strings.CutPrefix(w.name, m.to+"/")
		switch old := path.Join(m.from, rest); {
		case !inside:
		case m.ended > 0 && (w.version.mode.IsDir() || w.version.changed <= m.ended):
			delete(r.writes, key)
		case r.open && !w.version.mode.IsDir() && d.entries[old] == nil:
			w.count += r.writes[old].count
			r.writes[key] = w
		}
	}
}

// endBurst ends the round if all ranks are level. The order of writes within a burst is unknown.
func (r *round) endBurst(d *Dir) {
	deleted := func(_ string, w pathWrites) bool { return d.entries[path.Clean(w.name)] == nil }
	if r.moved != nil {
		r.followMove(d, *r.moved)
		r.moved = nil
	}
	if !r.open {
		maps.DeleteFunc(r.writes, deleted)
	}
	markers := d.series[markerKind]
	if r.open = r.saves > r.ended; !r.open || markers.Files < max(d.ranks, len(r.markers)) {
		return
	}
	declared, ahead, why := d.markerStep(markers.Name), make(map[string]pathWrites), ""
	for key, w := range r.writes {
		step, ofFirst := parseName(w.name).step, r.namesFirstRank(w.name, declared)
		switch {
		case deleted(key, w):
			if (ofFirst || r.isFirstRanksShard(d, key)) && r.saves == r.ended+1 && w.modified > markers.previousEnd() {
				why = max(why, shorten(w.name)+" was deleted before every rank had written its marker")
			}
		case w.count > r.saves-r.ended || pattern(step) == pattern(declared) && checkpoint.NaturalOrder(step, declared) > 0:
			why = max(why, shorten(w.name)+" was written again before every rank had written its marker")
			if ofFirst { // any other may be a slow rank's, which would then seem ahead in every round
				ahead[key] = pathWrites{w.name, 1, w.modified, w.version}
			}
		}
	}
	for _, name := range markers.current {
		if d.markerStep(name) != declared {
			why = shorten(name) + " and " + shorten(markers.Name) + " are markers of different steps"
		}
	}
	r.ended, r.writes, r.keys, r.open, r.overrun = r.saves, ahead, make(map[process.FileID]string), false, why
}

// namesFirstRank reports whether a path, apart from its step, has the number of the first rank and of no other.
func (r *round) namesFirstRank(name, step string) bool {
	numbers := number.FindAllString(strings.Replace(stepNumber.ReplaceAllString(name, "/"), step, "", 1), -1)
	return slices.Contains(numbers, r.first) && !slices.ContainsFunc(numbers, func(n string) bool { return n != r.first && r.markers[n] > 0 })
}

// isFirstRanksShard reports whether the round has kept a path that differs only in another rank's number for the first's.
func (r *round) isFirstRanksShard(d *Dir, key string) bool {
	for _, at := range number.FindAllStringIndex(key, -1) {
		if key[at[0]:at[1]] != r.first {
			continue
		}
		for rank := range r.markers {
			if w, written := r.writes[key[:at[0]]+rank+key[at[1]:]]; written && rank != r.first && d.entries[path.Clean(w.name)] != nil {
				return true
			}
		}
	}
	return false
}
