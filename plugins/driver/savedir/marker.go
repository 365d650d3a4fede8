package savedir

import (
	"fmt"
	"maps"
	"path"
	"slices"
	"strings"

	"github.com/gangd/gangd/internal/gang/saves"
)

func (d *Dir) marksEachRank() bool { return strings.Contains(d.settings.Marker, saves.EachRank) }

func (d *Dir) isMarker(name string) bool {
	if d.marksEachRank() {
		return d.markerRank(name) != ""
	}
	return matchesMarker(d.settings.Marker, name)
}

// markerRank returns the number that replaces saves.EachRank in a path, or "" if the path is not a per-rank marker.
func (d *Dir) markerRank(name string) string {
	if !d.marksEachRank() {
		return ""
	}
	for _, rank := range slices.Backward(numberPattern.FindAllString(name, -1)) {
		if matchesMarker(strings.ReplaceAll(d.settings.Marker, saves.EachRank, rank), name) {
			return rank
		}
	}
	return ""
}

// markerStep returns the part of a marker's path that counts saves. It returns "" if that number may be the rank instead.
func (d *Dir) markerStep(name string) string {
	if parseName(strings.ReplaceAll(d.settings.Marker, saves.EachRank, "0")).step != parseName(d.settings.Marker).step {
		return ""
	}
	return parseName(name).step
}

// matchesMarker reports whether a path matches a marker pattern. A pattern without a slash is matched against the
// file's base name.
func matchesMarker(marker, name string) bool {
	if marker == "" || strings.HasSuffix(name, "/") || isPartial(name) {
		return false
	}
	if !strings.Contains(marker, "/") {
		name = path.Base(name)
	}
	matches, _ := path.Match(marker, name)
	return matches
}

// missingMarkers returns a message if each rank must write a marker (saves.EachRank) and some have not, or "".
func (d *Dir) missingMarkers() string {
	if s := d.series[markerKind]; d.marksEachRank() && (s == nil || s.Files < d.ranks) {
		return "not every rank has written the marker " + d.settings.Marker
	}
	return ""
}

// mayHaveMoreWorkers reports whether a launcher such as torchrun may run workers that have yet to write their first marker.
func (n *Node) mayHaveMoreWorkers(d *Dir) bool {
	return d.marksEachRank() && len(d.round.markers)*n.Ranks < d.ranks*n.GPUs
}

// mayBeRenamed reports whether a path is temporary, so that the program may be about to rename it.
func (d *Dir) mayBeRenamed(name string) bool { return isTemporary(name) && !d.isMarker(name) }

// changeAfterMarker describes how the directory has changed since its newest marker was written, or returns "".
// Deleting older saves does not count.
func (d *Dir) changeAfterMarker() string {
	marker := d.series[markerKind]
	if marker.deletedName != "" {
		return fmt.Sprintf("the marker %s has been deleted", shorten(marker.deletedName))
	}
	var declared int64
	for _, name := range marker.current {
		if e := d.entries[name]; e != nil {
			declared = max(declared, e.wroteAt)
		}
	}
	for _, kind := range slices.Sorted(maps.Keys(d.series)) {
		s := d.series[kind]
		if s.deletedName != "" && s.modified > marker.previousEnd() && s.deletedAt > marker.recordedAt {
			return fmt.Sprintf("%s was deleted after the marker %s", shorten(s.deletedName), shorten(marker.Name))
		}
		for _, name := range slices.Sorted(maps.Values(s.current)) {
			e := d.entries[strings.TrimSuffix(name, "/")]
			if e == nil || e.wroteAt <= declared {
				continue
			}
			// A folder that holds the marker may be renamed into place afterwards.
			if !e.mode.IsDir() || !strings.HasPrefix(marker.Name, name) {
				return fmt.Sprintf("%s was written after the marker %s", shorten(name), shorten(marker.Name))
			}
		}
	}
	return ""
}
