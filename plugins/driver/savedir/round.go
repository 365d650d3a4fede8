package savedir

import (
	"path"
	"strings"

	"github.com/gangd/gangd/internal/gang/saves"
)

// round follows ranks that share a directory and write a marker each. A round ends when all have
// written equally many. A fast rank may have begun its next save by then. Files have no known
// writer, so the evidence of that is a file with more writes than the round has saves.
type round struct {
	// markers counts those of each rank in this attempt. saves is the highest count, and ended its value after the last round.
	markers      map[string]int
	saves, ended int
	// writes counts those of each path, without its labelled step. All before the round's first marker count as one.
	writes map[string]pathWrites
	// open is true if an earlier burst had that marker.
	open bool
	// overrun says why the last round did not end with a whole save, or is "".
	overrun string
}

type pathWrites struct {
	name  string
	count int
}

// addMarker counts a rank's marker, and adds it to the series unless the rank is behind.
func (r *round) addMarker(s *series, c change, rank string, w saves.Write) {
	if r.markers == nil {
		r.markers = make(map[string]int)
	}
	if r.markers[rank]++; r.markers[rank] > r.saves {
		r.saves++
		s.begin(w, c.parsed)
	}
	if r.markers[rank] == r.saves {
		s.current[rank], s.Name, s.Files, s.latest().End = c.name, c.name, s.Files+1, w.End
	}
}

func (r *round) addFile(c change) {
	if c.identical || !strings.Contains(c.dir.settings.Marker, saves.EachRank) {
		return
	}
	if r.writes == nil {
		r.writes = make(map[string]pathWrites)
	}
	key, count := stepNumber.ReplaceAllStringFunc(c.name, pattern), 1
	if r.open {
		count += r.writes[key].count
	}
	r.writes[key] = pathWrites{c.name, count}
}

// endBurst ends the round if all ranks are level. The order of writes within a burst is unknown.
func (r *round) endBurst(d *Dir) {
	markers := d.series[markerKind]
	if r.open = r.saves > r.ended; !r.open || markers.Files < max(d.ranks, len(r.markers)) {
		return
	}
	declared, ahead, why := d.markerStep(markers.Name), make(map[string]pathWrites), ""
	for key, w := range r.writes {
		step := parseName(w.name).step
		later := pattern(step) == pattern(declared) && naturalOrder(step, declared) > 0 && d.entries[path.Clean(w.name)] != nil
		if w.count > r.saves-r.ended || later {
			ahead[key], why = pathWrites{w.name, 1}, max(why, shorten(w.name)+" is from a save that began before every rank had written its marker")
		}
	}
	for _, name := range markers.current {
		if d.markerStep(name) != declared {
			why = shorten(name) + " and " + shorten(markers.Name) + " are markers of different steps"
		}
	}
	r.ended, r.writes, r.open, r.overrun = r.saves, ahead, false, why
}
