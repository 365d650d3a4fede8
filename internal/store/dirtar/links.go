package dirtar

import (
	"maps"
	"path"
	"path/filepath"
	"slices"
)

// pendingLinks defers the symbolic links of one tree that is merged into another, until all other entries have their
// final names. A collision may rename a link's target, and an unchanged link would then lead to the other tree's
// file.
type pendingLinks struct {
	// targets maps links to their targets, and renamed maps entries to their merged names. Both are keyed by the name
	// before the merge.
	targets, renamed map[string]string
}

func newPendingLinks() pendingLinks {
	return pendingLinks{targets: make(map[string]string), renamed: make(map[string]string)}
}

// record stores the name that an entry has after the merge.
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

// maxHops is Linux's limit on the links in one path.
const maxHops = 40

// resolveParents returns name with any links among its parent directories resolved.
func (p pendingLinks) resolveParents(name string) string {
	for range maxHops {
		parent := path.Dir(name)
		for parent != "." && p.targets[parent] == "" {
			parent = path.Dir(parent)
		}
		if parent == "." || len(name) > maxPathBytes {
			break
		}
		name = path.Join(path.Dir(parent), p.targets[parent], name[len(parent):])
	}
	return name
}

// flush calls create with each link's corrected target. A link is created after the links that its target passes through.
func (p pendingLinks) flush(create func(name, target string)) {
	created := make(map[string]bool)
	var visit func(name string)
	visit = func(name string) {
		target, isLink := p.targets[name]
		if !isLink || created[name] {
			return
		}
		created[name] = true
		written := path.Join(path.Dir(name), target)
		to := p.resolveParents(written)
		visit(to)
		for through := written; through != "."; through = path.Dir(through) {
			visit(through)
		}
		if merged := p.mergedName(to); merged != to || p.mergedName(written) != written {
			target, _ = filepath.Rel(p.mergedName(path.Dir(name)), merged) // cannot fail, because both paths are relative and inside the tree
		}
		create(name, target)
	}
	for _, name := range slices.Sorted(maps.Keys(p.targets)) {
		visit(name)
	}
}
