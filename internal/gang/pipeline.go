package gang

import (
	"errors"
	"slices"
	"strings"
)

// Pipeline holds the specifications of one submission, which may depend on each other by name.
type Pipeline []Spec

// Find returns the position of the first gang with a name, or -1.
func (p Pipeline) Find(name string) int {
	return slices.IndexFunc(p, func(s Spec) bool { return s.Name == name })
}

// Check validates the references between the specifications, each of which must already be valid. If one has a bad
// reference, Check returns its position and an error that wraps a FieldError.
func (p Pipeline) Check() (int, error) {
	var f fieldErrors
	total := 0
	acyclic := make(map[int]bool)
	for i := range p {
		total += p[i].Count()
		if total > MaxSubmissionGangs {
			f.addRefusal("array", "the submission has more than %d gangs", MaxSubmissionGangs)
		}
		for _, d := range p[i].After {
			p.checkReference(&f, &p[i], d)
		}
		if len(f) > 0 {
			return i, errors.Join(f...)
		}
	}
	for i := range p {
		if at := p.findCycle(&f, []int{i}, acyclic); at >= 0 {
			return at, f[0]
		}
	}
	return 0, nil
}

func (p Pipeline) checkReference(f *fieldErrors, from *Spec, d Dependency) {
	name := d.Target()
	switch at := p.Find(name); {
	case at < 0:
		if _, err := ParseID(name); err != nil {
			f.addRefusal(d.Attribute(), "%q is neither a gang of this file nor the full ID of a gang or array", name)
		}
	case p[at+1:].Find(name) >= 0:
		f.addRefusal(d.Attribute(), "several gangs of this file are named %q", name)
	default:
		indexes := p[at].Indexes()
		for _, index := range d.selectedIndexes(from.Indexes()) {
			if _, found := slices.BinarySearch(indexes, index); !found {
				f.addRefusal(d.Attribute(), "%q has no array element %d", name, index)
				return
			}
		}
	}
}

// findCycle searches depth first for a dependency cycle, starting at the end of path. It returns the position of the
// gang that closes a cycle, or -1. acyclic holds the positions that are known to lead to no cycle.
func (p Pipeline) findCycle(f *fieldErrors, path []int, acyclic map[int]bool) int {
	last := path[len(path)-1]
	for _, d := range p[last].After {
		next := p.Find(d.Target())
		if next < 0 || acyclic[next] {
			continue
		}
		if start := slices.Index(path, next); start >= 0 {
			names := []string{p[last].Name}
			for _, i := range path[start:] {
				names = append(names, p[i].Name)
			}
			f.addRefusal(d.Attribute(), "dependency cycle: %s", strings.Join(names, " -> "))
			return last
		}
		if at := p.findCycle(f, append(path, next), acyclic); at >= 0 {
			return at
		}
	}
	acyclic[last] = true
	return -1
}
