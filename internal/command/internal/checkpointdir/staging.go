// Package checkpointdir writes a downloaded checkpoint to a local directory, whole or not at all.
//
// Contents are staged beside that directory under their digests, so that a later download, of the
// same checkpoint or a newer one, fetches only what is missing. PATH is the target directory:
//
//	PATH.gangd-partial/SHA256.part  the beginning of a file
//	PATH.gangd-partial/SHA256       a verified file
//	PATH.gangd-partial/tree/        the directory, until it is moved to PATH
//
// If PATH already exists, the staging directory is PATH/.gangd-partial instead.
package checkpointdir

import (
	"context"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"os"
	"path/filepath"
	"strings"
	"sync/atomic"
	"syscall"

	"golang.org/x/sync/errgroup"

	"github.com/gangd/gangd/gangd/client"
	"github.com/gangd/gangd/internal/command/internal/destination"
)

const (
	stagingSuffix = destination.PartialSuffix
	partSuffix    = ".part"
	treeName      = "tree"
	// maxTransfers is how many files are fetched concurrently.
	maxTransfers = 8
)

// Staging is a download in progress.
type Staging struct {
	path                  string
	root                  *os.Root
	lock                  *os.File
	doneBytes, totalBytes atomic.Int64
}

// Source downloads the part of a file that the local copy lacks, and verifies the whole file, like
// Client.DownloadCheckpointFile.
type Source func(ctx context.Context, f client.CheckpointFile, local io.ReadWriter) error

// Open starts or continues a download to target, which package destination must accept.
func Open(target string) (_ *Staging, err error) {
	target = filepath.Clean(target)
	s := new(Staging)
	parent, err := destination.StagingDir(target)
	if err != nil {
		return nil, fmt.Errorf("cannot write to %s: %w", target, err)
	}
	s.path = target + stagingSuffix
	// Stage inside a target that exists. The exception is a staging directory beside the target, left by a download
	// that started before the target existed: that download is continued.
	if parent == target && !isOwnDirectory(s.path) {
		s.path = filepath.Join(parent, stagingSuffix)
	}
	err = os.Mkdir(s.Path(), 0o700)
	if err != nil && !isOwnDirectory(s.Path()) { // reuse this user's directory from an earlier download
		return nil, err
	}
	s.root, err = os.OpenRoot(s.Path())
	if err != nil {
		return nil, err
	}
	s.lock, err = s.root.Open(".")
	if err == nil {
		lockErr := syscall.Flock(int(s.lock.Fd()), syscall.LOCK_EX|syscall.LOCK_NB)
		if errors.Is(lockErr, syscall.EWOULDBLOCK) { // after any other error, continue without the lock
			err = fmt.Errorf("another download to %s is in progress", target)
		}
	}
	if err != nil {
		s.Close()
		return nil, err
	}
	return s, nil
}

func isOwnDirectory(path string) bool {
	info, err := os.Lstat(path)
	return err == nil && info.IsDir() && int(info.Sys().(*syscall.Stat_t).Uid) == os.Geteuid()
}

// Path returns the staging directory.
func (s *Staging) Path() string { return s.path }

// Progress returns the bytes that the current Fetch has so far, and their total.
func (s *Staging) Progress() (done, total int64) { return s.doneBytes.Load(), s.totalBytes.Load() }

// Close unlocks the staging directory. It leaves any staged files there, so that the next Open can continue the download.
func (s *Staging) Close() {
	s.lock.Close()
	s.root.Close()
}

// Fetch downloads the given files to the staging directory. It first deletes any other entries from that directory.
func (s *Staging) Fetch(ctx context.Context, files []client.CheckpointFile, from Source) error {
	s.doneBytes.Store(0)
	s.totalBytes.Store(0)
	contents := make(map[string]client.CheckpointFile)
	for _, f := range files {
		if _, known := contents[f.SHA256]; !known && f.Type == client.FileRegular {
			contents[f.SHA256] = f
			s.totalBytes.Add(f.Bytes)
		}
	}
	staged, err := fs.ReadDir(s.root.FS(), ".")
	if err != nil {
		return err
	}
	for _, entry := range staged {
		digest := strings.TrimSuffix(entry.Name(), partSuffix)
		if _, needed := contents[digest]; needed {
			continue
		}
		if err := s.root.RemoveAll(entry.Name()); err != nil {
			return err
		}
	}
	group, ctx := errgroup.WithContext(ctx)
	group.SetLimit(maxTransfers)
	for _, f := range contents {
		group.Go(func() error { return s.fetchFile(ctx, f, from) })
	}
	return group.Wait()
}

func (s *Staging) fetchFile(ctx context.Context, f client.CheckpointFile, from Source) error {
	if err := ctx.Err(); err != nil {
		return err
	}
	if info, err := s.root.Lstat(f.SHA256); err == nil && info.Size() == f.Bytes {
		s.doneBytes.Add(f.Bytes)
		return nil
	}
	name := f.SHA256 + partSuffix
	part, err := s.root.OpenFile(name, os.O_CREATE|os.O_RDWR, 0o600)
	if err != nil {
		return err
	}
	err = from(ctx, f, meteredFile{ctx, part, &s.doneBytes})
	if err == nil {
		err = part.Sync() // the next download trusts the final name, also after a crash
	}
	err = errors.Join(err, part.Close())
	switch {
	case errors.Is(err, client.ErrChecksum):
		return errors.Join(err, s.root.Remove(name))
	case err != nil:
		return err
	}
	return s.root.Rename(name, f.SHA256)
}

// meteredFile counts the bytes that are read and written. Reads fail once ctx has ended.
type meteredFile struct {
	ctx   context.Context
	file  *os.File
	bytes *atomic.Int64
}

func (m meteredFile) Read(p []byte) (int, error) {
	if err := m.ctx.Err(); err != nil {
		return 0, err
	}
	return m.count(m.file.Read(p))
}

func (m meteredFile) Write(p []byte) (int, error) { return m.count(m.file.Write(p)) }

func (m meteredFile) count(n int, err error) (int, error) {
	m.bytes.Add(int64(n))
	return n, err
}
