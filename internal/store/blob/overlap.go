package blob

import (
	"bytes"
	"context"
	"errors"
	"io"
	"io/fs"
	"os"
	"path/filepath"
	"time"
)

const (
	// minOverlapBytes is the size above which content may be hashed while it is written to a directory.
	minOverlapBytes = 16 << 20
	// bytesPerComparison is how much content can be hashed in about the time that it takes to compare it with one object.
	bytesPerComparison = 256 << 10

	// timeResolution is the coarsest resolution of modification times on a local file system.
	timeResolution = time.Second

	samples     = 8
	sampleBytes = 512
)

// putIfNew hashes large content while writing it to a directory, and names the object afterwards. It does nothing and
// returns nil if the store may already have the content, which only the hash can confirm. It also returns nil for S3,
// which needs an object's name before its first byte.
func (s *Store) putIfNew(ctx context.Context, content source, prefix, ext string) (hashed *source, err error) {
	d, isDirectory := s.backend.(directory)
	if !isDirectory || content.size <= minOverlapBytes {
		return nil, nil
	}
	err = s.retry.do(ctx, func() error {
		if err := awaitGate(ctx); err != nil {
			return err
		}
		hashed, err = attempt(ctx, s, 0, func(ctx context.Context) (*source, error) {
			if d.mayContain(prefix, content) {
				return nil, nil
			}
			return d.createHashing(ctx, content, prefix, ext)
		})
		return err
	})
	return hashed, err
}

// createHashing writes and hashes content in one pass, and publishes it under its hash. It also succeeds if the key exists.
func (d directory) createHashing(ctx context.Context, content source, prefix, ext string) (*source, error) {
	partial, err := d.fillPartial(ctx, func(w io.Writer) error {
		before := settledTime(content.content)
		if err := content.hash(ctx, w); err != nil {
			return err
		}
		if !before.IsZero() && before.Equal(settledTime(content.content)) {
			return nil // skip the second read, which doubles the time if the file exceeds the page cache
		}
		return content.checkUnchanged(ctx)
	})
	if err != nil {
		return nil, err
	}
	defer os.Remove(partial)
	err = d.publish(ctx, partial, d.path(content.key(prefix, ext)))
	if err != nil && !errors.Is(err, errExists) {
		return nil, err
	}
	return &content, nil
}

// settledTime returns the modification time of a file, if that time is old enough that any further write would change
// it. It returns zero for a newer file, and for content that is not a file.
func settledTime(content io.ReaderAt) time.Time {
	if section, isSection := content.(*io.SectionReader); isSection {
		content, _, _ = section.Outer()
	}
	file, isFile := content.(*os.File)
	if !isFile {
		return time.Time{}
	}
	info, err := file.Stat()
	if err != nil || time.Since(info.ModTime()) < timeResolution {
		return time.Time{}
	}
	return info.ModTime()
}

// mayContain reports whether an object directly below a prefix may have the same content. It gives up, and returns
// true, if comparing all objects would take longer than hashing the content.
func (d directory) mayContain(prefix string, content source) bool {
	folder, err := os.Open(d.path(prefix))
	if err != nil {
		return !errors.Is(err, fs.ErrNotExist)
	}
	defer folder.Close()
	limit := int(content.size / bytesPerComparison)
	names, err := folder.Readdirnames(limit)
	if err != nil || len(names) == limit {
		return err != io.EOF
	}
	for _, name := range names {
		if resembles(filepath.Join(folder.Name(), name), content) {
			return true
		}
	}
	return false
}

// resembles reports whether a file matches content in size and in a few samples. Size alone is weak evidence, because
// all saves of a model have the same size.
func resembles(name string, content source) bool {
	info, err := os.Lstat(name)
	if err != nil || info.Size() != content.size {
		return false
	}
	object, err := os.Open(name)
	if err != nil {
		return false
	}
	defer object.Close()
	for i := range int64(samples) {
		offset := (content.size - sampleBytes) / (samples - 1) * i
		if !bytes.Equal(sample(object, offset), sample(content.content, offset)) {
			return false
		}
	}
	return true
}

// sample reads sampleBytes at offset. On an error it returns fewer bytes, and the transfer reports the error later.
func sample(from io.ReaderAt, offset int64) []byte {
	buffer := make([]byte, sampleBytes)
	n, _ := from.ReadAt(buffer, offset)
	return buffer[:n]
}
