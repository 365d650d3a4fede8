package localsave

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"os"
	"os/signal"
	"sync"
	"syscall"
	"time"

	"golang.org/x/sys/unix"
)

const (
	// maxGuardedFiles limits the leases of a set. Only its first maxGuardedFiles files may share their content with a
	// program's files before their upload. The others are copied.
	maxGuardedFiles = 4096
	// copyBytes is how much is copied between two checks for cancellation.
	copyBytes = 16 << 20
)

// Guard keeps a program from changing the files that it shares with a set. It holds a kernel lease (F_SETLEASE) on
// each file. If the program opens one for writing, the kernel delays that until the Guard has replaced the set's link
// with a copy.
type Guard struct {
	stop    context.CancelFunc
	watcher sync.WaitGroup
	// dir is nil unless the files are accessed through this open directory.
	dir *os.File

	mu     sync.Mutex
	leases map[*os.File]linkedFile
}

// linkedFile is a file of a set, and the path of its link.
type linkedFile struct {
	File
	path string
}

func newGuard() *Guard {
	ctx, stop := context.WithCancel(context.Background())
	g := &Guard{stop: stop, leases: make(map[*os.File]linkedFile)}
	breaks := make(chan os.Signal, 1)
	signal.Notify(breaks, syscall.SIGIO)
	g.watcher.Go(func() {
		defer signal.Stop(breaks)
		for {
			select {
			case <-breaks:
				g.detachBroken(ctx)
			case <-ctx.Done():
				return
			}
		}
	})
	return g
}

// GuardSave protects the new files of the local save in dir from the program that resumes from that save. It skips
// files that cannot be leased. The directory may be renamed meanwhile.
func GuardSave(dir string) *Guard {
	g := newGuard()
	var err error
	g.dir, err = os.Open(dir)
	if err != nil {
		return g
	}
	set, err := Open(fmt.Sprint("/proc/self/fd/", g.dir.Fd()))
	if err != nil {
		return g // the save's upload reports the error
	}
	for i, f := range set.Files[:min(len(set.Files), maxGuardedFiles)] {
		if f.needsUpload() {
			g.add(set.linkedFileAt(i))
		}
	}
	return g
}

// add takes a lease on a file, and reports whether the file is the indexed version and will stay so. It fails if the
// file is open for writing.
func (g *Guard) add(f linkedFile) bool {
	g.mu.Lock()
	defer g.mu.Unlock()
	open, err := os.Open(f.path)
	if err != nil {
		return false
	}
	// A lease would otherwise signal only the calling thread, which may exit.
	_, ownerErr := unix.FcntlInt(open.Fd(), unix.F_SETOWN, os.Getpid())
	_, err = unix.FcntlInt(open.Fd(), unix.F_SETLEASE, unix.F_RDLCK)
	if ownerErr != nil || err != nil || !f.isVersionOf(open) {
		release(open)
		return false
	}
	g.leases[open] = f
	return true
}

// detachBroken copies the files that the program waits to overwrite. If that fails, the upload finds the file changed.
func (g *Guard) detachBroken(ctx context.Context) {
	g.mu.Lock()
	defer g.mu.Unlock()
	for open, f := range g.leases {
		if kind, _ := unix.FcntlInt(open.Fd(), unix.F_GETLEASE, 0); kind == unix.F_RDLCK {
			continue
		}
		_ = f.replaceWithCopy(ctx, open, func() bool { return f.isVersionOf(open) }) // the kernel ends a lease by itself after 45 s
		release(open)
		delete(g.leases, open)
	}
}

// release ends a lease explicitly, because a process that is being started may have inherited the descriptor.
func release(open *os.File) {
	_, _ = unix.FcntlInt(open.Fd(), unix.F_SETLEASE, unix.F_UNLCK) // the kernel may have ended it
	open.Close()
}

// Close ends the protection.
func (g *Guard) Close() {
	g.stop()
	g.watcher.Wait()
	for open := range g.leases {
		release(open)
	}
	if g.dir != nil {
		g.dir.Close()
	}
}

// replaceWithCopy replaces the file with a copy of the indexed bytes of source, unless isValid returns false after the copy.
func (f linkedFile) replaceWithCopy(ctx context.Context, source *os.File, isValid func() bool) error {
	info, err := source.Stat()
	if err != nil {
		return err
	}
	next := f.path + ".copy"
	_ = os.Remove(next) // a killed process may have left it
	defer os.Remove(next)
	if err := copyFile(ctx, source, next, f.Bytes); err != nil || !isValid() {
		return err
	}
	modified := time.Unix(0, f.Modified)
	if err := cmp.Or(os.Chtimes(next, modified, modified), os.Chown(next, ownerOf(info), -1)); err != nil {
		return err
	}
	return os.Rename(next, f.path)
}

func copyFile(ctx context.Context, source *os.File, path string, bytes int64) error {
	target, err := os.OpenFile(path, os.O_CREATE|os.O_EXCL|os.O_WRONLY, 0o600)
	if err != nil {
		return err
	}
	_, err = source.Seek(0, io.SeekStart)
	for left := bytes; left > 0 && err == nil; left -= copyBytes {
		_, err = io.CopyN(target, source, min(left, copyBytes))
		err = cmp.Or(err, ctx.Err())
	}
	return errors.Join(err, target.Close())
}

func ownerOf(info os.FileInfo) int { return int(info.Sys().(*syscall.Stat_t).Uid) }
