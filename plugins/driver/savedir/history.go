package savedir

import (
	"cmp"
	"regexp"
	"slices"
	"strings"

	"github.com/gangd/gangd/internal/gang/saves"
	"github.com/gangd/gangd/internal/store/checkpoint"
)

// maxHistories limits the series that a checkpoint stores for one directory.
const maxHistories = 1024

// markerKind is the series kind of all markers. It cannot collide with the kind of any path.
const markerKind = "/marker"

// hashPattern matches the parts of a name that are random or derived from the content.
var hashPattern = regexp.MustCompile(`[0-9a-f]{8,}`)

// seriesOf returns the series of a path, and creates it if necessary. The path of a folder must end in a slash.
func (d *Dir) seriesOf(name string) *series {
	kind := maskNumbers(hashPattern.ReplaceAllString(name, "0"))
	if d.isMarker(name) {
		kind = markerKind
	}
	if d.series[kind] == nil {
		d.series[kind] = &series{History: checkpoint.History{Stepwise: kind == markerKind}}
	}
	return d.series[kind]
}

// storedHistories returns what the next attempt needs to continue the numbering.
func (d *Dir) storedHistories() (all []checkpoint.History) {
	for _, s := range d.series {
		if s.deletedName != "" {
			continue
		}
		s.saved = true
		h := s.History
		h.Writes = slices.Clone(s.Writes)
		all = append(all, h)
	}
	slices.SortFunc(all, func(a, b checkpoint.History) int { return cmp.Or(b.Number-a.Number, strings.Compare(a.Name, b.Name)) })
	return all[:min(len(all), maxHistories)]
}

// restoreHistories continues the numbering of the files that were restored.
func (d *Dir) restoreHistories(all []checkpoint.History, placements []placement) {
	modified := make(map[string]int64)
	for _, p := range placements {
		if p.Mode.IsRegular() {
			modified[p.Path] = millis(p.Modified)
		}
	}
	for _, h := range all {
		if len(h.Writes) == 0 || len(h.Writes) > min(h.Number, saves.MaxWrites) {
			continue
		}
		s := d.seriesOf(h.Name)
		s.History = h
		s.Writes = slices.Clone(h.Writes)
		s.previousFiles = h.Files
		s.saved = true
		s.modified = s.latest().End
		s.wroteAt = modified[h.Name]
	}
}
