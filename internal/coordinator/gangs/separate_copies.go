package gangs

import (
	"fmt"
	"maps"
	"slices"

	"github.com/gangd/gangd/internal/coordinator/step"
	"github.com/gangd/gangd/internal/gang"
)

// maxNoticeNameBytes leaves room for the rest of the notice within gang.MaxNoticeBytes.
const maxNoticeNameBytes = 60

// noticeSeparateCopies adds a notice if member 0 and another member both ran independently, and wrote different files
// under one name. Member 0 must be one of the two, because it alone accepts the connections of a rendezvous.
func (t *Table) noticeSeparateCopies(g *Gang, member int, files []gang.FileFingerprint) {
	isNoticed := slices.ContainsFunc(g.rec.Notices, func(n gang.Notice) bool { return n.Code == gang.NoticeSeparateCopies })
	if len(files) == 0 || isNoticed {
		return
	}
	if g.independentFiles == nil {
		g.independentFiles = make(map[int][]gang.FileFingerprint)
	}
	g.independentFiles[member] = files
	others := []int{member}
	if member == 0 {
		others = slices.Sorted(maps.Keys(g.independentFiles))
	}
	for _, other := range others {
		if name := firstDifferent(g.independentFiles[0], g.independentFiles[other]); name != "" {
			t.AddNotice(g, gang.NoticeSeparateCopies, fmt.Sprintf("the members ran independently, and wrote different versions of %s. "+
				"To train one model, use -processes gpu (gangd_processes in a Nomad job) or a launcher such as torchrun", step.Elide(name, maxNoticeNameBytes)))
			return
		}
	}
}

// firstDifferent returns the first name in a that b has with another fingerprint, or "".
func firstDifferent(a, b []gang.FileFingerprint) string {
	for _, file := range a {
		differs := func(other gang.FileFingerprint) bool { return other.Name == file.Name && other != file }
		if slices.ContainsFunc(b, differs) {
			return file.Name
		}
	}
	return ""
}
