package savedir

import (
	"fmt"
	"os"
	"path"
	"path/filepath"
	"slices"
)

// linkTarget returns the target of a symbolic link, and whether that is within the directory.
// Such a target is made relative, so that it does not depend on the directory's path.
func (d *Dir) linkTarget(name string) (target string, inside bool, err error) {
	target, err = d.Parent.Readlink(path.Join(Base, name))
	if err != nil {
		return "", false, err
	}
	if !filepath.IsAbs(target) {
		return target, filepath.IsLocal(path.Join(path.Dir(name), target)), nil
	}
	within, err := filepath.Rel(d.Path, target)
	if err != nil || !filepath.IsLocal(within) {
		return target, false, nil
	}
	target, err = filepath.Rel(path.Join(d.Path, path.Dir(name)), target)
	return target, true, err
}

// Warning returns a warning about a link whose target is not part of checkpoints, or "".
func (d *Dir) Warning() string {
	var links []string
	for name, e := range d.entries {
		if e.mode.Type() == os.ModeSymlink && !isLog(name) {
			links = append(links, name)
		}
	}
	slices.Sort(links)
	for _, name := range links {
		target, inside, err := d.linkTarget(name)
		if err == nil && !inside {
			return fmt.Sprintf("%s links to %s, which is outside GANGD_CHECKPOINT_DIR and is not saved", name, target)
		}
	}
	return ""
}
