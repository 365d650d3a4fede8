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
	// partialDir holds files that are still being written, on the same file system as their destination. It cannot
	// clash with a key, because no key begins with a dot.
	partialDir = ".partial"
	// partialAge is the age at which the writer of a partial file is presumed dead.
	partialAge = 24 * time.Hour
	// sweepWait is how long Open waits for the removal of stale partial files.
	sweepWait = time.Second
)

// directory is the backend of a file:// store, and creates objects as files. gocloud's conditional file write is
// atomic only within one process, and is not synced. So directory writes and syncs a temporary file, and then
// hard-links it to its key: the kernel refuses the link if the name exists, whichever process created it.
type directory struct {
	root       string
	expectedID func() string // if nil, the directory's ID is not checked
}

// prepare creates the store's directory, unless the store is bound to an ID, and removes stale partial files.
func (d directory) prepare(context.Context) error {
	if d.expectedID == nil {
		if err := cmp.Or(createRoot(d.root), d.mkdirAll(filepath.Join(d.root, partialDir))); err != nil {
			return err
		}
	}
	d.sweep(time.Now())
	return nil
}

// sweep removes stale partial files. It ignores errors, because the next sweep tries again.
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

// publish durably links a synced partial file to name. It returns errExists if name is taken.
func (d directory) publish(ctx context.Context, partial, name string) error {
	if err := d.hardLink(ctx, partial, name); errors.Is(err, fs.ErrExist) {
		return errExists
	} else if err != nil {
		return err
	}
	return d.syncUp(filepath.Dir(name))
}

// readSmall reads a manifest with a third of the work of fileblob, which speeds up lists. It returns nil on any
// failure, and the caller then falls back to fileblob, which reports the error.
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

// hardLink hard-links a partial file to name. It retries if the new folder disappears, because a concurrent cleanup
// may remove the folder while it is still empty.
func (d directory) hardLink(ctx context.Context, partial, name string) (err error) {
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

// fillPartial creates a partial file, calls fill to write it, syncs it and returns its path. On failure it removes the file.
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
	// Remove the file as soon as the request is canceled, because the process may exit before a slow sync returns.
	defer context.AfterFunc(ctx, func() {
		awaitServer(d.root)
		os.Remove(f.Name())
	})()
	// Keepers and agents run as different users. The permissions of the root directory keep all other users out.
	if err := f.Chmod(0o644); err != nil {
		return "", err
	}
	w := &syncingWriter{file: f, onSynced: mountOf(d.root).recordResponse}
	if err := fill(w); err != nil {
		return "", err
	}
	return f.Name(), cmp.Or(w.finish(), d.checkID()) // the store may have been unmounted during a long write
}

// syncUp syncs dir and each of its parents up to the root, so that their entries are durable.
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

// removeEmptyParents removes the folders that became empty when key was deleted, except for the top-level one. This
// matches an object store, which has no empty folders.
func (d directory) removeEmptyParents(key string) {
	for folder := path.Dir(key); strings.Contains(folder, "/"); folder = path.Dir(folder) {
		if os.Remove(d.path(folder)) != nil {
			return // the folder is not empty, or no longer exists
		}
	}
}

// removeEmptyDirs removes the empty folders at and below a prefix. A writer that crashes can leave them behind.
func (d directory) removeEmptyDirs(prefix string) {
	var folders []string
	// Skip entries that are unreadable or have disappeared.
	_ = filepath.WalkDir(d.path(prefix), func(path string, e fs.DirEntry, err error) error {
		if err == nil && e.IsDir() {
			folders = append(folders, path)
		}
		return nil
	})
	for _, folder := range slices.Backward(folders) {
		_ = os.Remove(folder) // fails if the folder is not empty
	}
}

func syncDir(dir string) error {
	f, err := os.Open(dir)
	if err != nil {
		return err
	}
	return errors.Join(f.Sync(), f.Close())
}

// contextReader fails once its context is done, which interrupts a copy.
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
