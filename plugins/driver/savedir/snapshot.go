package savedir

import (
	"encoding/json"
	"errors"
	"fmt"
	"maps"
	"os"
	"path"
	"slices"

	"github.com/gangd/gangd/internal/store/dirtar"
)

// linksFile holds a checkpoint's symbolic links, as a JSON object of path to target.
const linksFile = ".gangd-links.json"

// ErrChanged is wrapped if the program wrote on after its save had seemed complete.
var ErrChanged = errors.New("changed after the save had settled; save less often, or raise checkpoint_settle")

// Snapshot holds hard links to the files of one rank's save, so that the program may
// replace or delete them during the upload.
type Snapshot struct {
	// Name is the directory that holds Files, relative to the root. The caller removes it.
	Name  string
	Files []string

	dir     *Dir
	pinned  listing
	written []string
}

// Snapshot ends a save with the files of the last Scan.
func (d *Dir) Snapshot(root *os.Root) (*Snapshot, error) {
	s := &Snapshot{Name: "upload-" + Name(d.rank), dir: d, pinned: d.selected(), written: d.written()}
	if err := errors.Join(root.RemoveAll(s.Name), root.Mkdir(s.Name, 0o700)); err != nil {
		return nil, err
	}
	var links []string
	for _, name := range slices.Sorted(maps.Keys(s.pinned)) {
		if s.pinned[name].link {
			links = append(links, name)
			continue
		}
		to := path.Join(s.Name, name)
		if err := errors.Join(root.MkdirAll(path.Dir(to), 0o700), root.Link(path.Join(Name(d.rank), name), to)); err != nil {
			return nil, err
		}
		if name == d.background.state { // it may have been replaced since the scan
			info, err := root.Lstat(to)
			if err != nil {
				return nil, err
			}
			s.pinned[name] = versionOf(info)
		}
		s.Files = append(s.Files, name)
	}
	if err := s.recordLinks(root, links); err != nil {
		return nil, err
	}
	d.superseded = maps.Clone(d.current)
	maps.DeleteFunc(d.superseded, func(name string, v version) bool { return s.pinned[name] == v })
	d.saved, d.baseline = d.current, d.current
	d.previous, d.workers = shapeOf(s.written), 0
	return s, nil
}

// recordLinks writes the links that stay inside the directory to linksFile.
func (s *Snapshot) recordLinks(root *os.Root, names []string) error {
	if len(names) == 0 {
		return nil
	}
	dir, err := root.OpenRoot(Name(s.dir.rank))
	if err != nil {
		return err
	}
	defer dir.Close()
	targets := make(map[string]string)
	for _, name := range names {
		if target, err := dirtar.LinkTarget(dir, s.dir.path, name); err == nil {
			targets[name] = target
		} else if slices.Contains(s.written, name) {
			return err // the save would be incomplete without it
		}
	}
	text, err := json.Marshal(targets)
	if err != nil {
		return err
	}
	s.Files = append(s.Files, linksFile)
	return root.WriteFile(path.Join(s.Name, linksFile), text, 0o600)
}

// Verify checks after the upload that no file was overwritten in place, and that
// the save had not merely paused.
func (s *Snapshot) Verify(root *os.Root) error {
	uploaded, err := list(root, s.Name)
	if err != nil {
		return err
	}
	delete(uploaded, linksFile)
	if changed := uploaded.changedSince(s.pinned); len(changed) > 0 {
		return fmt.Errorf("%s %w", changed[0], ErrChanged)
	}
	now, err := s.dir.list(root)
	if err != nil {
		return err
	}
	saveDirs := withParents(s.written)
	for _, name := range slices.DeleteFunc(now.changedSince(s.dir.baseline), isTemporary) {
		if s.dir.previous[pattern(name)] == 0 && (len(s.written) == 0 || saveDirs[path.Dir(name)]) {
			s.dir.previous[pattern(name)] = 1 // the next save waits for it
			return fmt.Errorf("%s %w", name, ErrChanged)
		}
	}
	return nil
}
