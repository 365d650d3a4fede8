package savedir

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"os"
	"path"
	"slices"

	"golang.org/x/sync/errgroup"

	"github.com/gangd/gangd/internal/store/checkpoint"
)

const (
	parallelUploads = 32
	// maxOpenFiles limits the files that a snapshot holds open. The others are opened only for their upload.
	maxOpenFiles = 1024
)

// Snapshot is the state of a directory at the end of a save. It holds the new files open,
// so that the program may replace or delete them during the upload.
type Snapshot struct {
	dir       *Dir
	tree      checkpoint.Tree
	files     []snapshotFile // indexed like tree.Files
	openFiles int
	// folders holds the folders that the save has written to, and kinds holds the patterns of all paths.
	folders, kinds map[string]bool
}

// Snapshot seals the directory and opens its new files. The caller closes it.
func (d *Dir) Snapshot(step int) (*Snapshot, error) {
	if err := d.checkNotFull(); err != nil {
		return nil, err
	}
	s := &Snapshot{dir: d, tree: d.Seal(step), folders: withParents(d.completedFiles()), kinds: make(map[string]bool)}
	for name := range d.entries {
		s.kinds[maskNumbers(name)] = true
	}
	sealed := s.tree.Files
	s.tree.Files = nil
	for _, f := range sealed {
		if err := s.add(f); err != nil && !d.isOptional(f.Path) {
			s.Close()
			return nil, err
		}
	}
	return s, nil
}

func (s *Snapshot) add(f checkpoint.File) (err error) {
	e := s.dir.entries[f.Path]
	file := snapshotFile{version: e.version, name: f.Path, optional: s.dir.isOptional(f.Path), copyOf: e.copyOf}
	switch {
	case f.Mode.IsDir():
	case !f.Mode.IsRegular():
		f.Target, _, err = s.dir.linkTarget(f.Path)
	case f.SHA256 == "" && s.openFiles < maxOpenFiles:
		s.openFiles++
		err = file.openIn(s.dir, f.Path == s.dir.background.stateFile)
	}
	if err != nil {
		return err
	}
	f.Modified = file.modified
	s.tree.Files = append(s.tree.Files, f)
	s.files = append(s.files, file)
	return nil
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
		if f.copyOf != "" && f.copyOf == s.tree.Files[i].SHA256 { // omit an unchanged copy, which would hide what the file's owner has saved since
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

// Keep calls keep for each regular file, largest first, and returns the plan for their later upload. keep returns the
// content to list for the file in the plan. It must not close the file.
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

// checkLateFiles fails if a file of a new kind has appeared in one of the save's folders, which means that the save
// had only paused.
func (s *Snapshot) checkLateFiles() error {
	current, err := list(s.dir.files, false)
	if s.dir.settings.Marker != "" {
		return err
	}
	for name, v := range current {
		isState := !v.mode.IsDir() && !isTemporary(name) && !isLog(name)
		if isState && s.folders[path.Dir(name)] && !s.kinds[maskNumbers(name)] {
			return fmt.Errorf("%s %w", name, ErrChanged)
		}
	}
	return err
}

// Close releases the files, and records in the Dir which contents need no further upload.
func (s *Snapshot) Close() {
	clear(s.dir.latestContents)
	for i, f := range s.files {
		e := s.dir.entries[f.name]
		saved := s.tree.Files[i]
		if saved.SHA256 != "" && saved.Path != "" {
			s.dir.latestContents[saved.Content] = true
		}
		if e != nil && e.seenAt == saved.Seen && e.sameContent(f.version) {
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
