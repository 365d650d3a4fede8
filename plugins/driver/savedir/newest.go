package savedir

import (
	"io/fs"
	"path"
	"slices"
	"strings"
)

// markSuperseded implements keep = "newest". It marks the predecessors of what was just
// written, such as step-10 beside a new step-20.
func (d *Dir) markSuperseded(written []string) {
	touched := withParents(written)
	continued := make(map[string]bool)
	for name := range touched {
		if e := d.entries[name]; e != nil && e.createdBurst > d.baselineBurst {
			continued[siblingKey(name)] = true
		}
	}
	// A single state file replaces all others.
	single := len(written) == 1 && d.signalledWorkers == 1 && d.history.newFiles <= 1 && path.Dir(written[0]) == "."
	for name, e := range d.entries {
		for part := name; part != "." && !touched[part]; part = path.Dir(part) {
			e.superseded = e.superseded || single || continued[siblingKey(part)]
		}
	}
}

// withLinkTargets returns names, plus each superseded path that one of the symbolic links in names leads to or through.
func (d *Dir) withLinkTargets(names, superseded []string) []string {
	for i := 0; i < len(names) && len(superseded) > 0; i++ {
		if d.entries[names[i]].mode.Type() != fs.ModeSymlink {
			continue
		}
		target, inside, err := d.linkTarget(names[i])
		if err != nil || !inside {
			continue
		}
		target = path.Join(path.Dir(names[i]), target)
		superseded = slices.DeleteFunc(superseded, func(name string) bool {
			needed := strings.HasPrefix(name+"/", target+"/") || strings.HasPrefix(target, name+"/")
			if needed {
				names = append(names, name)
			}
			return needed
		})
	}
	return names
}

// omittedFolders returns the superseded folders that are not among the sorted paths.
func (d *Dir) omittedFolders(paths []string) (folders []string) {
	for name, e := range d.entries {
		_, saved := slices.BinarySearch(paths, name)
		if e.superseded && e.mode.IsDir() && e.savedHere() && !saved {
			folders = append(folders, name)
		}
	}
	slices.Sort(folders)
	return folders
}
