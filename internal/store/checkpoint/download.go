package checkpoint

import (
	"context"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"math"
	"os"
	"path"
	"syscall"

	"golang.org/x/sync/errgroup"

	"github.com/gangd/gangd/internal/gang"
	"github.com/gangd/gangd/internal/store/blob"
)

// Load reads and validates the manifest at key. The error wraps ErrUnusable if a retry cannot help.
func Load(ctx context.Context, store *blob.Store, key string) (m Manifest, err error) {
	if err := store.ReadManifest(ctx, key, &m); err != nil {
		return m, fetchError(key, err)
	}
	err = m.check()
	switch {
	case err != nil:
	case m.Point().Key() != key:
		err = fmt.Errorf("the manifest belongs to %s", m.Point().Key())
	case len(m.Shards) == 0:
		err = errors.New("the manifest lists no shards")
	default:
		return m, nil
	}
	return m, fmt.Errorf("%w: %w: %s: %w", ErrUnusable, blob.ErrDamaged, key, err)
}

// Download writes regular files of the checkpoint to their paths below into, and verifies them. The
// caller may have changed the paths. Content that several files share is downloaded once.
// The error wraps ErrUnusable if a retry cannot help.
func (m Manifest) Download(ctx context.Context, store *blob.Store, files []File, into *os.Root) error {
	paths := make(map[gang.Artifact][]string)
	for _, f := range files {
		if !validPath(f.Path) || !sha256Pattern.MatchString(f.SHA256) {
			return fmt.Errorf("%w: malformed entry %q of rank %d", ErrUnusable, f.Path, f.Rank)
		}
		object := gang.Artifact{Key: f.key(m.Point()), SHA256: f.SHA256, Bytes: f.Bytes}
		paths[object] = append(paths[object], f.Path)
	}
	group, ctx := errgroup.WithContext(ctx)
	group.SetLimit(parallelTransfers)
	for object, names := range paths {
		group.Go(func() error { return downloadObject(ctx, store, object, into, names) })
	}
	return group.Wait()
}

// downloadObject downloads one object to each of the names. They are copies rather than hard links, because a rank
// may overwrite its file.
func downloadObject(ctx context.Context, store *blob.Store, object gang.Artifact, into *os.Root, names []string) (err error) {
	first, err := createFile(into, names[0])
	if err != nil {
		return err
	}
	defer func() { err = errors.Join(err, first.Close()) }()
	if err := store.FetchFile(ctx, object, first); err != nil {
		return fetchError(object.Key, err)
	}
	for _, name := range names[1:] {
		if err := CopyFile(ctx, first, into, name); err != nil {
			return err
		}
	}
	return nil
}

// CopyFile creates the file name with the content of source. It reports progress like a download.
func CopyFile(ctx context.Context, source *os.File, into *os.Root, name string) error {
	f, err := createFile(into, name)
	if err != nil {
		return err
	}
	_, err = io.Copy(f, blob.Metered(ctx, io.NewSectionReader(source, 0, math.MaxInt64)))
	return errors.Join(err, f.Close())
}

func createFile(into *os.Root, name string) (f *os.File, err error) {
	err = into.MkdirAll(path.Dir(name), 0o755)
	if err == nil {
		f, err = into.OpenFile(name, os.O_CREATE|os.O_EXCL|os.O_RDWR, 0o600)
	}
	if errors.Is(err, fs.ErrExist) || errors.Is(err, syscall.ENOTDIR) {
		return nil, fmt.Errorf("%w: conflicting paths: %w", ErrUnusable, err)
	}
	return f, err
}
