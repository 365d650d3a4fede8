package savedir

import (
	"cmp"
	"fmt"
	"hash/crc32"
	"maps"
	"regexp"
	"slices"
	"strings"

	"github.com/gangd/gangd/internal/gang/saves"
	"github.com/gangd/gangd/internal/store/checkpoint"
)

// maxHistories bounds the series that a checkpoint stores for one directory.
const maxHistories = 1024

// markerKind is the kind of all markers. No path has it.
const markerKind = "/marker"

// hashes matches what is random or derived from the content in a name.
var hashes = regexp.MustCompile(`[0-9a-f]{8,}`)

// seriesOf returns the series of a path, which ends in a slash for a folder.
func (d *Dir) seriesOf(name string) *series {
	kind := pattern(hashes.ReplaceAllString(name, "0"))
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
		if s.deleted == "" {
			s.saved = true
			all = append(all, s.History)
			all[len(all)-1].Writes = slices.Clone(s.Writes)
		}
	}
	slices.SortFunc(all, func(a, b checkpoint.History) int { return cmp.Or(b.Number-a.Number, strings.Compare(a.Name, b.Name)) })
	return all[:min(len(all), maxHistories)]
}

// restoreHistories continues the numbering of the files that were restored.
func (d *Dir) restoreHistories(all []checkpoint.History) {
	for _, h := range all {
		if len(h.Writes) > 0 && len(h.Writes) <= min(h.Number, saves.MaxWrites) {
			h.Writes = slices.Clone(h.Writes)
			s := d.seriesOf(h.Name)
			s.History, s.expected, s.saved, s.modified = h, h.Files, true, h.Writes[len(h.Writes)-1].End
		}
	}
}

// summarize describes the series of all directories, the most recently written first.
func (n *Node) summarize() []saves.Series {
	if n.summary != nil {
		return n.summary
	}
	index := make(map[string]int)
	for _, d := range n.Dirs {
		kinds := slices.Sorted(maps.Keys(d.series))
		if d.series[markerKind] != nil {
			kinds = []string{markerKind}
		}
		for _, kind := range kinds {
			s := n.describe(d, kind)
			key := fmt.Sprint(s.Number, s.Writes, s.Role, s.Step, s.NewStep, s.Resized, s.Stalled, s.Constant, s.Lived, s.Lacks != "")
			if _, known := index[key]; !known {
				index[key], n.summary = len(n.summary), append(n.summary, s)
			}
			group := &n.summary[index[key]]
			group.Kinds = append(group.Kinds, crc32.ChecksumIEEE([]byte(kind)))
		}
	}
	for i, s := range n.summary { // the smallest hashes are the likeliest to be kept by other members too
		slices.Sort(s.Kinds)
		s.Kinds = slices.Compact(s.Kinds)
		n.summary[i].Kinds = s.Kinds[:min(len(s.Kinds), saves.MaxKinds)]
	}
	slices.SortStableFunc(n.summary, func(a, b saves.Series) int {
		return cmp.Compare(b.Writes[len(b.Writes)-1].End, a.Writes[len(a.Writes)-1].End)
	})
	n.summary = n.summary[:min(len(n.summary), saves.MaxSeries)]
	return n.summary
}

func (n *Node) describe(d *Dir, kind string) saves.Series {
	s := d.series[kind]
	out := saves.Series{Rank: d.Rank, Name: shorten(s.Name), Number: s.Number, Writes: slices.Clone(s.Writes), Resized: s.Files > s.expected}
	if s.Files < s.expected {
		out.Lacks = fmt.Sprintf("only %d of %d files like %s have been written", s.Files, s.expected, out.Name)
	}
	switch {
	case kind == markerKind:
		if d.marksEachRank() { // counted from the start of the attempt, whose nodes may have other ranks than before
			out.Number, out.Step, out.NewStep = d.round.saves, shorten(d.markerStep(s.Name)), d.round.newStep
		}
		out.Role, out.Lacks = saves.Marker, cmp.Or(out.Lacks, d.round.overrun, d.changeAfterMarker())
	case strings.HasSuffix(kind, "/"):
		out.Role, out.Lacks = saves.Folder, ""
	case s.deleted != "":
		// A file that exists only during a save is deleted sooner.
		lasted := s.saved || 2*(s.deletedAt-n.wroteAt) > s.interval()
		out.Role, out.Lacks, out.Lived = saves.Deleted, "", saves.Write{Begin: s.modified, End: s.goneAt}
		if lasted && s.Number > 1 && s.deletedAt > n.wroteAt {
			out.Lacks = shorten(s.deleted) + " has been deleted, and nothing has replaced it"
		}
	default:
		out.Constant, out.Stalled = s.constant, s.stalled(saves.LongPause*n.Settings.Settle.Milliseconds())
	}
	return out
}

// shorten keeps the end of a long path.
func shorten(name string) string {
	const limit = 80
	if len(name) <= limit {
		return name
	}
	return "..." + strings.ToValidUTF8(name[len(name)-limit:], "")
}
