package savedir

import (
	"cmp"
	"fmt"
	"hash/crc32"
	"maps"
	"slices"
	"strings"

	"github.com/gangd/gangd/internal/gang/saves"
)

// backToBackDivisor defines when two files count as written back to back, without any work in between. The time
// between them must be less than the settle time divided by this value.
const backToBackDivisor = 10

// summarize describes the series of all directories, the most recently written first. Series with
// the same history are described once.
func (n *Node) summarize() []saves.Series {
	if n.summary != nil {
		return n.summary
	}
	var groups []saves.Series
	index := make(map[string]int)
	for _, d := range n.Dirs {
		rewritten := n.rewrittenSeries(d)
		for _, kind := range d.reportedKinds() {
			s := n.describe(d, kind, rewritten)
			key := fmt.Sprint(s.Number, s.Writes, s.Role, s.Step, s.NewStep, s.Resized, s.Stalled, s.Passed, s.Constant, s.Lived, s.Lacks != "")
			if _, known := index[key]; !known {
				index[key] = len(groups)
				groups = append(groups, s)
			}
			group := &groups[index[key]]
			group.Kinds = append(group.Kinds, crc32.ChecksumIEEE([]byte(kind)))
		}
	}
	for i, group := range groups { // the smallest hashes are the likeliest to be kept by other members too
		slices.Sort(group.Kinds)
		kinds := slices.Compact(group.Kinds)
		groups[i].Kinds = kinds[:min(len(kinds), saves.MaxKinds)]
	}
	slices.SortStableFunc(groups, func(a, b saves.Series) int {
		return cmp.Compare(b.Writes[len(b.Writes)-1].End, a.Writes[len(a.Writes)-1].End)
	})
	n.summary = groups[:min(len(groups), saves.MaxSeries)]
	return n.summary
}

// reportedKinds returns the sorted kinds of the directory's series. If there is a marker, only its kind is reported.
func (d *Dir) reportedKinds() []string {
	if d.series[markerKind] != nil {
		return []string{markerKind}
	}
	return slices.Sorted(maps.Keys(d.series))
}

// rewrittenSeries returns the series that the newest save has written again, in the order in which the previous save
// wrote them.
func (n *Node) rewrittenSeries(d *Dir) []*series {
	var newest int64
	for _, s := range d.series {
		newest = max(newest, s.Writes[len(s.Writes)-1].Begin)
	}
	var all []*series
	for _, s := range d.series {
		if len(s.Writes) > 1 && newest-s.Writes[len(s.Writes)-1].End < n.longPause() {
			all = append(all, s)
		}
	}
	slices.SortFunc(all, func(a, b *series) int { return cmp.Compare(a.wroteBefore, b.wroteBefore) })
	return all
}

// hasPassed reports whether the newest save seems to have skipped s. That is the case if it has already written a
// file that came after the latest file of s in the previous save.
func (n *Node) hasPassed(s *series, rewritten []*series) bool {
	from := s.wroteAt - n.Settings.Settle.Milliseconds()/backToBackDivisor
	i, _ := slices.BinarySearchFunc(rewritten, from, func(o *series, at int64) int { return cmp.Compare(o.wroteBefore, at) })
	if s.wroteAt == 0 || i == len(rewritten) {
		return false
	}
	next := rewritten[i]
	return next.Writes[len(next.Writes)-2].Begin-s.wroteAt < n.longPause()
}

func (n *Node) describe(d *Dir, kind string, rewritten []*series) saves.Series {
	s := d.series[kind]
	out := saves.Series{Rank: d.Rank, Name: shorten(s.Name), Number: s.Number, Writes: slices.Clone(s.Writes), Resized: s.Files > s.previousFiles}
	switch {
	case kind == markerKind:
		out.Role = saves.Marker
		out.Lacks = cmp.Or(s.describeMissing(), d.round.overrun, d.changeAfterMarker())
		if d.marksEachRank() { // count from the start of the attempt, because a node may have different ranks than in the previous attempt
			out.Number = d.round.saves
			out.Step = shorten(d.markerStep(s.Name))
			out.NewStep = d.round.newStep
		}
	case strings.HasSuffix(kind, "/"):
		out.Role = saves.Folder
	case s.deletedName != "":
		out.Role = saves.Deleted
		out.Passed = n.hasPassed(s, rewritten)
		out.Lived = saves.Write{Begin: s.modified, End: s.goneAt}
		// The file was real state if it lasted this long. A file that exists only during a save is deleted sooner.
		lasted := s.saved || 2*(s.deletedAt-n.wroteAt) > s.interval()
		if lasted && s.Number > 1 && s.deletedAt > n.wroteAt {
			out.Lacks = shorten(s.deletedName) + " has been deleted, and nothing has replaced it"
		}
	default:
		out.Lacks = s.describeMissing()
		out.Constant = s.constant
		out.Stalled = s.isStalled(n.longPause())
		out.Passed = n.hasPassed(s, rewritten)
	}
	return out
}

// shorten truncates a long path, keeping its end.
func shorten(name string) string {
	const limit = 80
	if len(name) <= limit {
		return name
	}
	return "..." + strings.ToValidUTF8(name[len(name)-limit:], "")
}
