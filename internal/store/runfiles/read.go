package runfiles

import (
	"cmp"
	"context"
	"io"
	"slices"
	"strings"

	"golang.org/x/sync/errgroup"

	"github.com/gangd/gangd/internal/gang"
	"github.com/gangd/gangd/internal/store/pieces"
)

// parallelObjects is how many archives or checkpoint files are read concurrently.
const parallelObjects = 4

// Read calls use with the content of each file, concurrently for files in different objects. The content may be
// damaged unless Read returns nil.
func (r Reader) Read(ctx context.Context, files []File, use func(File, io.Reader) error) error {
	byObject := make(map[gang.Artifact][]File)
	for _, f := range files {
		byObject[f.Content.Object] = append(byObject[f.Content.Object], f)
	}
	group, ctx := errgroup.WithContext(ctx)
	group.SetLimit(parallelObjects)
	for object, files := range byObject {
		group.Go(func() error {
			return r.readObject(ctx, object, files, func(f File, content io.Reader) error {
				return use(f, countingReader{content, r.OnRead})
			})
		})
	}
	return group.Wait()
}

func (r Reader) readObject(ctx context.Context, object gang.Artifact, files []File, use func(File, io.Reader) error) error {
	if files[0].Content.Bytes != object.Bytes {
		return r.readArchive(ctx, object, files, use)
	}
	for _, f := range files {
		if err := r.readWhole(ctx, f, use); err != nil {
			return err
		}
	}
	return nil
}

// readArchive reads files of one archive, in the order in which they are stored.
func (r Reader) readArchive(ctx context.Context, object gang.Artifact, files []File, use func(File, io.Reader) error) error {
	archive, err := pieces.OpenVerified(ctx, r.Store, object)
	if err != nil {
		return err
	}
	defer archive.Close()
	slices.SortFunc(files, func(a, b File) int { return cmp.Compare(a.Content.Offset, b.Content.Offset) })
	for _, f := range files {
		if _, err := archive.Seek(f.Content.Offset, io.SeekStart); err != nil {
			return err
		}
		if err := use(f, io.LimitReader(archive, f.Content.Bytes)); err != nil {
			return err
		}
	}
	return nil
}

// readWhole reads a file that is an object of its own.
func (r Reader) readWhole(ctx context.Context, f File, use func(File, io.Reader) error) error {
	if f.Content.Bytes == 0 {
		return use(f, strings.NewReader(""))
	}
	content, w := io.Pipe()
	defer content.Close()
	go func() { w.CloseWithError(pieces.Fetch(ctx, r.Store, f.Content.Object, w)) }()
	if err := use(f, content); err != nil {
		return err
	}
	_, err := io.Copy(io.Discard, content) // read to the end, because a checksum error comes after the last byte
	return err
}

type countingReader struct {
	io.Reader
	onRead func(bytes int) // may be nil
}

func (c countingReader) Read(p []byte) (int, error) {
	n, err := c.Reader.Read(p)
	if c.onRead != nil {
		c.onRead(n)
	}
	return n, err
}
