package blob

import (
	"cmp"
	"context"
	"errors"
	"io"
	"io/fs"
	"os"
	"path"
	"path/filepath"
	"slices"
	"strings"
	"time"
)

const (
	// partialDir holds what is being written, on the same filesystem as its
	// destination. No key begins with a dot.
	partialDir = ".partial"
	// partialAge is after how long a partial file is one whose writer died.
	partialAge = 24 * time.Hour
	// sweepWait is how long opening a store waits for the removal of such files.
	sweepWait = time.Second
)

// directory creates objects as files. gocloud's own conditional write of a
// file holds only within one process and is not synced; a hard link to a
// synced file is refused by the kernel where the name exists, whoever asks.
type directory struct {
	root       string
	expectedID func() string // nil accepts any directory
}

// prepare creates a store that is not bound to an ID, and removes what dead writers left.
func (d directory) prepare(context.Context) error {
	if d.expectedID == nil {
		if err := cmp.Or(createRoot(d.root), d.mkdirAll(filepath.Join(d.root, partialDir))); err != nil {
			return err
		}
	}
	d.sweep(time.Now())
	return nil
}

// sweep leaves what it cannot remove to the next one.
func (d directory) sweep(now time.Time) {
	entries, _ := os.ReadDir(filepath.Join(d.root, partialDir))
	for _, e := range entries {
		if info, err := e.Info(); err == nil && now.Sub(info.ModTime()) >= partialAge {
			_ = os.Remove(filepath.Join(d.root, partialDir, e.Name()))
		}
	}
}

func (d directory) path(key string) string { return filepath.Join(d.root, filepath.FromSlash(key)) }

func (d directory) create(ctx context.Context, key string, content io.Reader, _ string) error {
	name := d.path(key)
	if _, err := os.Lstat(name); err == nil {
		return errExists
	}
	partial, err := d.writePartial(ctx, content)
	if err != nil {
		return err
	}
	defer os.Remove(partial)
	return d.publish(ctx, partial, name)
}

// publish gives a synced file a durable name. It returns errExists if that is taken.
func (d directory) publish(ctx context.Context, partial, name string) error {
	if err := d.link(ctx, partial, name); errors.Is(err, fs.ErrExist) {
		return errExists
	} else if err != nil {
		return err
	}
	return d.syncUp(filepath.Dir(name))
}

// readSmall reads a manifest with a third of the work of fileblob, which matters to lists. It
// returns nil after any failure, which is left for fileblob to report.
func (d directory) readSmall(key string) []byte {
	f, err := os.Open(d.path(key))
	if err != nil {
		return nil
	}
	defer f.Close()
	info, err := f.Stat()
	if err != nil || !info.Mode().IsRegular() || info.Size() > maxManifestBytes {
		return nil
	}
	content := make([]byte, info.Size())
	_, err = io.ReadFull(f, content)
	if err != nil || d.checkID() != nil {
		return nil
	}
	return content
}

// link gives a file its name. The folder may be taken for one that was left, and
// removed, before it holds anything.
func (d directory) link(ctx context.Context, partial, name string) (err error) {
	for range 3 {
		err = d.mkdirAll(filepath.Dir(name))
		if err != nil {
			return err
		}
		err = d.change(ctx, func() error { return os.Link(partial, name) })
		if !errors.Is(err, fs.ErrNotExist) {
			return err
		}
	}
	return err
}

// writePartial writes content to a new synced file and returns its path.
func (d directory) writePartial(ctx context.Context, content io.Reader) (string, error) {
	return d.fillPartial(ctx, func(w io.Writer) error {
		_, err := copyBuffered(w, contextReader{ctx, content})
		return err
	})
}

// fillPartial returns the path of a new synced file with what fill writes. No file remains if it fails.
func (d directory) fillPartial(ctx context.Context, fill func(io.Writer) error) (name string, err error) {
	dir := filepath.Join(d.root, partialDir)
	awaitServer(d.root)
	f, err := os.CreateTemp(dir, "")
	if errors.Is(err, fs.ErrNotExist) {
		err = d.mkdirAll(dir)
		if err == nil {
			f, err = os.CreateTemp(dir, "")
		}
	}
	if err != nil {
		return "", err
	}
	defer func() {
		err = errors.Join(err, f.Close())
		if err != nil {
			os.Remove(f.Name())
		}
	}()
	// The process of a cancelled request may exit before a slow sync returns.
	defer context.AfterFunc(ctx, func() {
		awaitServer(d.root)
		os.Remove(f.Name())
	})()
	// Keepers and agents are different users. The root directory keeps all others out.
	if err := f.Chmod(0o644); err != nil {
		return "", err
	}
	w := &syncingWriter{file: f, synced: mountOf(d.root).noteAnswer}
	if err := fill(w); err != nil {
		return "", err
	}
	return f.Name(), cmp.Or(w.finish(), d.checkID()) // the mount may have gone during a long write
}

// syncUp makes the names from dir up to the root durable.
func (d directory) syncUp(dir string) error {
	for {
		if err := syncDir(dir); err != nil {
			return err
		}
		if rel, err := filepath.Rel(d.root, dir); err != nil || rel == "." {
			return err
		}
		dir = filepath.Dir(dir)
	}
}

// tidy removes the folders that the removal of an object left empty, but for the
// first: an object store has no folders.
func (d directory) tidy(key string) {
	for folder := path.Dir(key); strings.Contains(folder, "/"); folder = path.Dir(folder) {
		if os.Remove(d.path(folder)) != nil {
			return // it holds more, or is gone
		}
	}
}

// tidyBelow removes the folders below a prefix, and that of the prefix, in which
// nothing lies: who was to write there died.
func (d directory) tidyBelow(prefix string) {
	var folders []string
	// What cannot be read, or is gone meanwhile, is left alone.
	_ = filepath.WalkDir(d.path(prefix), func(path string, e fs.DirEntry, err error) error {
		if err == nil && e.IsDir() {
			folders = append(folders, path)
		}
		return nil
	})
	for _, folder := range slices.Backward(folders) {
		_ = os.Remove(folder) // refused where something lies in it
	}
}

func syncDir(dir string) error {
	f, err := os.Open(dir)
	if err != nil {
		return err
	}
	return errors.Join(f.Sync(), f.Close())
}

// contextReader ends a copy when its context does.
type contextReader struct {
	ctx context.Context
	r   io.Reader
}

func (r contextReader) Read(p []byte) (int, error) {
	if err := r.ctx.Err(); err != nil {
		return 0, err
	}
	return r.r.Read(p)
}
