package dirtar

import (
	"maps"
	"path"
	"path/filepath"
	"slices"
)

// pendingLinks holds back the symbolic links of one tree that is merged into another. A collision
// may rename a link's target, and the link would then lead to the other tree's file.
type pendingLinks struct {
	// The keys are names before the merge.
	targets, renamed map[string]string
}

func newPendingLinks() pendingLinks {
	return pendingLinks{targets: make(map[string]string), renamed: make(map[string]string)}
}

// record notes the name that an entry got.
func (p pendingLinks) record(name, merged string) {
	if name != merged {
		p.renamed[name] = merged
	}
}

func (p pendingLinks) mergedName(name string) string {
	if merged, ok := p.renamed[name]; ok {
		return merged
	} else if name == "." {
		return name
	}
	return path.Join(p.mergedName(path.Dir(name)), path.Base(name))
}

// flush calls create with each link's corrected target. A link comes after those that it leads through.
func (p pendingLinks) flush(create func(name, target string)) {
	var visit func(name string)
	visit = func(name string) {
		target, pending := p.targets[name]
		if !pending {
			return
		}
		delete(p.targets, name)
		to := path.Join(path.Dir(name), target)
		for through := to; through != "."; through = path.Dir(through) {
			visit(through)
		}
		if merged := p.mergedName(to); merged != to {
			target, _ = filepath.Rel(p.mergedName(path.Dir(name)), merged) // both are local
		}
		create(name, target)
	}
	for _, name := range slices.Sorted(maps.Keys(p.targets)) {
		visit(name)
	}
}
