package savedir

import (
	"cmp"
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

const (
	parallelUploads = 32
	// maxOpenFiles bounds the files that a snapshot holds open. The others are opened for their upload.
	maxOpenFiles = 1024
)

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
	dir   *Dir
	tree  checkpoint.Tree
	files []snapshotFile // by index in tree.Files
	held  int
	// folders are those that the save has written to, and kinds the patterns of all paths.
	folders, kinds map[string]bool
}

type snapshotFile struct {
	version
	name     string
	optional bool
	copyOf   string
	open     *os.File // nil unless it is held open
}

// Seal ends the save of a step with the entries of the last Scan. The tree lacks link targets and new contents.
func (d *Dir) Seal(step int) checkpoint.Tree {
	written := d.written()
	if d.settings.KeepNewest {
		d.markSuperseded(written)
	}
	d.pending, d.settled = &pendingSave{step, d.burst, history{files: len(written)}}, true
	tree := checkpoint.Tree{Merged: d.settings.Layout == gang.LayoutMerged, External: d.settings.SharedDir != ""}
	if tree.External {
		return tree
	}
	if tree.Ranks, tree.Histories = d.ranks, d.storedHistories(); tree.Merged {
		tree.Removed = maps.Clone(d.removed)
		tree.MaybeShard = !d.choseMerged
	}
	paths := d.savedPaths()
	tree.Superseded = d.omittedFolders(paths)
	for _, name := range paths {
		e := d.entries[name]
		_, isNew := slices.BinarySearch(written, name)
		f := checkpoint.File{Rank: d.Rank, Path: name, Content: e.content, Seen: e.seen, Mode: e.mode, Modified: e.modified, Old: !isNew, Log: d.background.logs[name]}
		if e.mode.IsRegular() && e.links > 1 {
			f.Inode = e.file.Inode
		}
		tree.Files = append(tree.Files, f)
	}
	return tree
}

// Snapshot seals the directory and opens its new files. The caller closes it.
func (d *Dir) Snapshot(step int) (*Snapshot, error) {
	if err := d.checkNotFull(); err != nil {
		return nil, err
	}
	s := &Snapshot{dir: d, tree: d.Seal(step), folders: withParents(d.written()), kinds: make(map[string]bool)}
	for name := range d.entries {
		s.kinds[pattern(name)] = true
	}
	sealed := s.tree.Files
	s.tree.Files = nil
	for _, f := range sealed {
		if err := s.add(f); err != nil && !d.optional(f.Path) {
			s.Close()
			return nil, err
		}
	}
	return s, nil
}

// savedPaths returns the sorted paths that this directory contributes to a checkpoint.
func (d *Dir) savedPaths() []string {
	var names, superseded []string
	for name, e := range d.entries {
		switch {
		case !e.savedHere() || isPartial(name) && !d.final:
		case e.superseded:
			superseded = append(superseded, name)
		default:
			names = append(names, name)
		}
	}
	return slices.Sorted(maps.Keys(withParents(d.withLinkTargets(names, superseded))))
}

// optional reports whether a file is left out if it cannot be read consistently.
func (d *Dir) optional(name string) bool {
	return isLog(name) || d.background.logs[name] || d.background.replacesState(name) && name != d.background.state
}

func (s *Snapshot) add(f checkpoint.File) (err error) {
	e := s.dir.entries[f.Path]
	file := snapshotFile{version: e.version, name: f.Path, optional: s.dir.optional(f.Path), copyOf: e.copyOf}
	switch {
	case f.Mode.IsDir():
	case !f.Mode.IsRegular():
		f.Target, _, err = s.dir.linkTarget(f.Path)
	case f.SHA256 == "" && s.held < maxOpenFiles:
		s.held++
		err = file.openIn(s.dir, f.Path == s.dir.background.state)
	}
	if f.Modified = file.modified; err == nil {
		s.tree.Files, s.files = append(s.tree.Files, f), append(s.files, file)
	}
	return err
}

// openIn opens the file, provided that it is as the last scan found it or that any version will do.
func (f *snapshotFile) openIn(d *Dir, anyVersion bool) (err error) {
	f.open, err = d.Parent.OpenFile(path.Join(Base, f.name), os.O_RDONLY|syscall.O_NONBLOCK, 0) // it may have become a pipe
	if errors.Is(err, os.ErrNotExist) {
		return fmt.Errorf("%s %w", f.name, ErrChanged)
	} else if err != nil {
		return err
	}
	info, err := f.open.Stat()
	if err == nil && d.Unprivileged && isPrivateToRoot(info) {
		err = fmt.Errorf("%s belongs to root, and the program may not read it; remove it from the checkpoint directory: %w", f.name, os.ErrPermission)
	}
	if err != nil {
		return errors.Join(err, f.open.Close())
	}
	if anyVersion && info.Mode().IsRegular() {
		f.version = versionOf(info)
	}
	if err := f.checkUnchanged(); err != nil {
		return errors.Join(err, f.open.Close())
	}
	return nil
}

func isPrivateToRoot(info os.FileInfo) bool {
	return info.Sys().(*syscall.Stat_t).Uid == 0 && info.Mode()&0o004 == 0
}

// checkUnchanged fails if the open file has been overwritten. A log may have grown.
func (f *snapshotFile) checkUnchanged() error {
	info, err := f.open.Stat()
	if err != nil {
		return err
	}
	v := versionOf(info)
	if grownLog := f.optional && v.file == f.file && v.bytes > f.bytes; !grownLog && !v.sameContent(f.version) {
		return fmt.Errorf("%s %w", f.name, ErrChanged)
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

// Upload stores the contents that the pool lacks, and returns the directory's tree. The directory
// may be scanned meanwhile.
func (s *Snapshot) Upload(ctx context.Context, pool *checkpoint.Pool) (checkpoint.Tree, error) {
	group, groupCtx := errgroup.WithContext(ctx)
	group.SetLimit(parallelUploads)
	for i, f := range s.tree.Files {
		if !f.Mode.IsRegular() || s.files[i].open == nil && pool.Has(f.Content) {
			continue
		}
		group.Go(func() error {
			err := s.upload(groupCtx, pool, i)
			if errors.Is(err, ErrChanged) && s.files[i].optional {
				s.tree.Files[i].Path = ""
				return nil
			}
			return err
		})
	}
	if err := group.Wait(); err != nil {
		return checkpoint.Tree{}, err
	}
	for i, f := range s.files {
		if f.copyOf != "" && f.copyOf == s.tree.Files[i].SHA256 { // it would hide what its owner has saved since
			s.tree.Touched = append(s.tree.Touched, s.tree.Files[i])
			s.tree.Files[i].Path = ""
		}
	}
	tree := s.tree
	tree.Files = slices.DeleteFunc(slices.Clone(tree.Files), isOmitted)
	return tree, s.checkLateFiles()
}

func (s *Snapshot) upload(ctx context.Context, pool *checkpoint.Pool, i int) error {
	f := &s.files[i]
	var content checkpoint.Content
	err := f.use(s.dir, func() (err error) {
		content, err = pool.Put(ctx, io.NewSectionReader(f.open, 0, f.bytes))
		return err
	})
	if err == nil {
		s.tree.Files[i].Content = content
	}
	return err
}

// use calls read while the file is open, and then closes it. It fails if the file has changed by then.
func (f *snapshotFile) use(d *Dir, read func() error) error {
	if f.open == nil {
		if err := f.openIn(d, false); err != nil {
			return err
		}
	}
	defer f.open.Close() // frees the space of a deleted file
	err := read()
	if changed := f.checkUnchanged(); changed != nil {
		return changed
	}
	if err != nil {
		return fmt.Errorf("save %s: %w", f.name, err)
	}
	return nil
}

// Keep passes the regular files to keep, largest first, and returns the plan for their later upload. keep
// returns the content with which the plan lists the file. It must not close the file.
func (s *Snapshot) Keep(keep func(checkpoint.File, *os.File) (checkpoint.Content, error)) (checkpoint.PlannedDir, error) {
	plan := checkpoint.PlannedDir{Tree: s.tree, CopyOf: make(map[string]string)}
	files := slices.Clone(s.tree.Files)
	var regular []int
	for i, f := range files {
		if f.Mode.IsRegular() {
			regular = append(regular, i)
		}
	}
	slices.SortStableFunc(regular, func(a, b int) int { return cmp.Compare(s.files[b].bytes, s.files[a].bytes) })

	for _, i := range regular {
		file := &s.files[i]
		err := file.use(s.dir, func() (err error) {
			files[i].Bytes = file.bytes
			files[i].Content, err = keep(files[i], file.open)
			return err
		})
		switch {
		case errors.Is(err, ErrChanged) && file.optional:
			files[i].Path = ""
		case err != nil:
			return plan, err
		case file.copyOf != "":
			plan.CopyOf[file.name] = file.copyOf
		}
	}
	plan.Tree.Files = slices.DeleteFunc(files, isOmitted)
	return plan, s.checkLateFiles()
}

func isOmitted(f checkpoint.File) bool { return f.Path == "" }

// checkLateFiles fails if a file of a new kind has joined the save's folder, so that it had only paused.
func (s *Snapshot) checkLateFiles() error {
	now, err := list(s.dir.files, false)
	for name, v := range now {
		if s.folders[path.Dir(name)] && !v.mode.IsDir() && !isTemporary(name) && !isLog(name) && !s.kinds[pattern(name)] && s.dir.settings.Marker == "" {
			return fmt.Errorf("%s %w", name, ErrChanged)
		}
	}
	return err
}

// Close releases the files, and tells the directory which contents need no further upload.
func (s *Snapshot) Close() {
	clear(s.dir.latestContents)
	for i, f := range s.files {
		e, saved := s.dir.entries[f.name], s.tree.Files[i]
		if saved.SHA256 != "" && saved.Path != "" {
			s.dir.latestContents[saved.Content] = true
		}
		if e != nil && e.seen == saved.Seen && e.sameContent(f.version) {
			e.content = saved.Content
		}
		if e != nil && saved.SHA256 != "" && saved.SHA256 != e.copyOf {
			e.copyOf = ""
		}
		if f.open != nil {
			f.open.Close()
		}
	}
}
