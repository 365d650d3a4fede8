package savedir

import (
	"context"
	"errors"
	"fmt"
	"io"
	"maps"
	"os"
	"path"
	"path/filepath"
	"slices"
	"syscall"

	"golang.org/x/sync/errgroup"

	"github.com/gangd/gangd/internal/gang"
	"github.com/gangd/gangd/internal/store/checkpoint"
)

const parallelUploads = 8

// ErrChanged is wrapped if the program wrote on after its save had seemed complete.
var ErrChanged = errors.New("changed after the save had settled; save less often, or raise checkpoint_settle")

// pendingSave is what a Dir adopts once a snapshot is committed.
type pendingSave struct {
	step, burst int
	history     history
}

// Snapshot is the state of a directory at the end of a save. It holds the new files open,
// so that the program may replace or delete them during the upload.
type Snapshot struct {
	dir     *Dir
	tree    checkpoint.Tree
	open    []*os.File // by index in tree.Files; nil for what needs no upload
	written []string
}

// Snapshot ends the save of a step with the entries of the last Scan. The caller closes it.
func (d *Dir) Snapshot(step int) (*Snapshot, error) {
	if err := checkNotFull(d.Parent); err != nil {
		return nil, err
	}
	s := &Snapshot{dir: d, written: d.written()}
	if d.settings.KeepNewest {
		d.markSuperseded(s.written)
	}
	writer := len(s.written) > 0 && (d.workers > 0 || len(d.history.previous) > 0)
	d.pending, d.settled = &pendingSave{step, d.burst, history{shapeOf(s.written), writer}}, true
	s.tree = checkpoint.Tree{Merged: d.settings.Layout == gang.LayoutMerged, Writer: writer, External: d.settings.SharedDir != ""}
	if s.tree.External {
		return s, nil
	}
	if s.tree.Merged {
		s.tree.Removed = maps.Clone(d.removed)
	}
	for _, name := range d.savedPaths() {
		if err := s.add(name, d.entries[name]); err != nil && !d.optional(name) {
			s.Close()
			return nil, err
		}
	}
	return s, nil
}

// savedPaths returns the sorted paths that this directory contributes to a checkpoint.
func (d *Dir) savedPaths() []string {
	var names []string
	for name, e := range d.entries {
		if e.savedHere() && !e.superseded && !isPartial(name) {
			names = append(names, name)
		}
	}
	return slices.Sorted(maps.Keys(withParents(names)))
}

// optional reports whether a file is left out if it cannot be read consistently.
func (d *Dir) optional(name string) bool {
	return isLog(name) || d.background.logs[name] || d.background.replacesState(name) && name != d.background.state
}

func (s *Snapshot) add(name string, e *entry) (err error) {
	var open *os.File
	f := checkpoint.File{Path: name, Content: e.content, Seen: e.seen}
	switch {
	case e.mode.IsDir():
	case !e.mode.IsRegular():
		f.Target, _, err = s.dir.linkTarget(name)
	case e.content.SHA256 == "":
		open, err = s.dir.openVersion(name, e)
	}
	if err != nil {
		return err
	}
	if e.mode.IsRegular() && e.links > 1 {
		f.Inode = e.file.Inode
	}
	_, written := slices.BinarySearch(s.written, name)
	f.Mode, f.Modified, f.Old = e.mode, e.modified, !written
	s.tree.Files, s.open = append(s.tree.Files, f), append(s.open, open)
	return nil
}

// openVersion opens a file, provided that it is as the last scan found it.
func (d *Dir) openVersion(name string, e *entry) (*os.File, error) {
	f, err := d.Parent.OpenFile(path.Join(Base, name), os.O_RDONLY|syscall.O_NONBLOCK, 0) // it may have become a pipe
	if errors.Is(err, os.ErrNotExist) {
		return nil, fmt.Errorf("%s %w", name, ErrChanged)
	} else if err != nil {
		return nil, err
	}
	if info, err := f.Stat(); err == nil && name == d.background.state && info.Mode().IsRegular() {
		e.version = versionOf(info) // every version is complete
	}
	if err := d.checkUnchanged(name, e, f); err != nil {
		return nil, errors.Join(err, f.Close())
	}
	return f, nil
}

// checkUnchanged fails if an open file has been overwritten. A log may have grown.
func (d *Dir) checkUnchanged(name string, e *entry, f *os.File) error {
	info, err := f.Stat()
	if err != nil {
		return err
	}
	v := versionOf(info)
	if grownLog := d.optional(name) && v.file == e.file && v.bytes > e.bytes; !grownLog && !v.sameContent(e.version) {
		return fmt.Errorf("%s %w", name, ErrChanged)
	}
	return nil
}

// linkTarget returns the target of a symbolic link, and whether that is within the directory.
// Such a target is made relative, so that it does not depend on the directory's path.
func (d *Dir) linkTarget(name string) (target string, inside bool, err error) {
	if target, err = d.Parent.Readlink(path.Join(Base, name)); err != nil || !filepath.IsAbs(target) {
		return target, filepath.IsLocal(path.Join(path.Dir(name), target)), err
	}
	if within, err := filepath.Rel(d.Path, target); err != nil || !filepath.IsLocal(within) {
		return target, false, nil
	}
	target, err = filepath.Rel(path.Join(d.Path, path.Dir(name)), target)
	return target, true, err
}

// Warning names a link whose target is not part of checkpoints, or returns "".
func (d *Dir) Warning() string {
	first, warning := "", ""
	for name, e := range d.entries {
		if e.mode.Type() != os.ModeSymlink || isLog(name) || warning != "" && name > first {
			continue
		}
		if target, inside, err := d.linkTarget(name); err == nil && !inside {
			first, warning = name, fmt.Sprintf("%s links to %s, which is outside GANGD_CHECKPOINT_DIR and is not saved", name, target)
		}
	}
	return warning
}

// Upload stores the contents that the pool lacks, and returns the directory's tree.
func (s *Snapshot) Upload(ctx context.Context, pool *checkpoint.Pool) (checkpoint.Tree, error) {
	group, groupCtx := errgroup.WithContext(ctx)
	group.SetLimit(parallelUploads)
	for i, f := range s.tree.Files {
		if !f.Mode.IsRegular() || s.open[i] == nil && pool.Has(f.Content) {
			continue
		}
		group.Go(func() error {
			err := s.upload(groupCtx, pool, i)
			if errors.Is(err, ErrChanged) && s.dir.optional(f.Path) {
				s.tree.Files[i].Path = ""
				return nil
			}
			return err
		})
	}
	if err := group.Wait(); err != nil {
		return checkpoint.Tree{}, err
	}
	s.tree.Files = slices.DeleteFunc(s.tree.Files, func(f checkpoint.File) bool { return f.Path == "" })
	return s.tree, s.checkLateFiles()
}

func (s *Snapshot) upload(ctx context.Context, pool *checkpoint.Pool, i int) (err error) {
	f := &s.tree.Files[i]
	e := s.dir.entries[f.Path]
	if s.open[i] == nil {
		if s.open[i], err = s.dir.openVersion(f.Path, e); err != nil {
			return err
		}
	}
	defer s.open[i].Close() // frees the space of a deleted file
	f.Content, err = pool.Put(ctx, io.NewSectionReader(s.open[i], 0, e.bytes))
	if changed := s.dir.checkUnchanged(f.Path, e, s.open[i]); changed != nil {
		return changed
	} else if err != nil {
		return fmt.Errorf("save %s: %w", f.Path, err)
	}
	e.content = f.Content
	return nil
}

// checkLateFiles fails if a file of a new kind has joined the save, which had thus only paused.
func (s *Snapshot) checkLateFiles() error {
	d := s.dir
	now, err := list(d.Parent)
	if err != nil {
		return err
	}
	saveDirs, known := withParents(s.written), d.pending.history.previous
	for _, name := range slices.Sorted(maps.Keys(now)) {
		v, e := now[name], d.entries[name]
		if v.mode.IsDir() || isTemporary(name) || d.optional(name) || e != nil && (e.same(v) || e.origin == alias) {
			continue
		}
		if known[pattern(name)] == 0 && (len(s.written) == 0 || saveDirs[path.Dir(name)]) {
			if d.workers > 0 { // the next signal is given time for it
				known[pattern(name)] = 1
				d.history = history{known, true}
			}
			return fmt.Errorf("%s %w", name, ErrChanged)
		}
	}
	return nil
}

// Close releases the files that were not uploaded.
func (s *Snapshot) Close() {
	for _, f := range s.open {
		if f != nil {
			f.Close()
		}
	}
}
