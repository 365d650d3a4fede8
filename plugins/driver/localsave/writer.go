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

	"github.com/gangd/gangd/internal/node/link"
	"github.com/gangd/gangd/internal/store/checkpoint"
)

const (
	// maxLeases bounds the files that a Writer holds open. It copies further new files.
	maxLeases = 4096
	// copyBytes are copied between two checks for cancellation.
	copyBytes = 16 << 20
)

// Writer makes a Set. Until it is closed, the program cannot change the files that it has added with Protect.
type Writer struct {
	set     Set
	stop    context.CancelFunc
	watcher sync.WaitGroup

	mu sync.Mutex
	// leases has the open files that the program shares with the set, by their position in it.
	leases map[int]*os.File
}

// Create begins a set in a new directory, which must be on the mount of the files.
func Create(dir string) (*Writer, error) {
	if err := os.Mkdir(dir, 0o700); err != nil {
		return nil, err
	}
	ctx, stop := context.WithCancel(context.Background())
	w := &Writer{set: Set{Dir: dir, BootID: link.BootID()}, stop: stop, leases: make(map[int]*os.File)}
	breaks := make(chan os.Signal, 1)
	signal.Notify(breaks, syscall.SIGIO)
	w.watcher.Go(func() {
		defer signal.Stop(breaks)
		for {
			select {
			case <-breaks:
				w.detachBroken(ctx)
			case <-ctx.Done():
				return
			}
		}
	})
	return w, nil
}

// Link adds a file whose content the blob store has, without protecting it.
func (w *Writer) Link(f checkpoint.File, open *os.File) error {
	w.mu.Lock()
	defer w.mu.Unlock()
	return w.link(w.list(f), open)
}

// Protect adds a file of the local save at p, and returns the content with which its plan lists it.
// The caller checks afterwards that the file has not changed meanwhile.
func (w *Writer) Protect(ctx context.Context, p checkpoint.Point, f checkpoint.File, open *os.File) (checkpoint.Content, error) {
	w.mu.Lock()
	defer w.mu.Unlock()
	isNew := f.SHA256 == ""
	if isNew {
		f.SHA256 = placeholder(p, f)
	}
	i := w.list(f)
	// A lease fails if the file is open for writing, and a link if the program has deleted it.
	if (!isNew || w.lease(i, open)) && w.link(i, open) == nil {
		return f.Content, nil
	}
	defer w.release(i)
	copied, err := w.copy(ctx, i, open)
	if err != nil {
		return f.Content, err
	}
	return f.Content, os.Rename(copied, w.set.pathOf(i))
}

// list adds a file to the index, and returns its position.
func (w *Writer) list(f checkpoint.File) int {
	w.set.Files = append(w.set.Files, File{Rank: f.Rank, Path: f.Path, Bytes: f.Bytes, Modified: f.Modified, IDs: []string{f.SHA256}})
	return len(w.set.Files) - 1
}

func (w *Writer) link(i int, open *os.File) error {
	err := unix.Linkat(unix.AT_FDCWD, fmt.Sprint("/proc/self/fd/", open.Fd()), unix.AT_FDCWD, w.set.pathOf(i), unix.AT_SYMLINK_FOLLOW)
	return os.NewSyscallError("link "+w.set.Files[i].Path, err)
}

// lease reports whether the file is the indexed version, and will stay so until the Writer has had time to copy it.
func (w *Writer) lease(i int, open *os.File) bool {
	if len(w.leases) == maxLeases {
		return false
	}
	fd, err := unix.FcntlInt(open.Fd(), unix.F_DUPFD_CLOEXEC, 0)
	if err != nil {
		return false
	}
	w.leases[i] = os.NewFile(uintptr(fd), open.Name())
	_, err = unix.FcntlInt(uintptr(fd), unix.F_SETLEASE, unix.F_RDLCK)
	return err == nil && w.isUnchanged(i, open)
}

func (w *Writer) release(i int) {
	if open := w.leases[i]; open != nil {
		_, _ = unix.FcntlInt(open.Fd(), unix.F_SETLEASE, unix.F_UNLCK) // it may have had none
		open.Close()
		delete(w.leases, i)
	}
}

// detachBroken copies the files that the program waits to overwrite. If that fails, the upload finds the file changed.
func (w *Writer) detachBroken(ctx context.Context) {
	w.mu.Lock()
	defer w.mu.Unlock()
	for i, open := range w.leases {
		if kind, _ := unix.FcntlInt(open.Fd(), unix.F_GETLEASE, 0); kind == unix.F_RDLCK {
			continue
		}
		copied, err := w.copy(ctx, i, open)
		if err == nil && w.isUnchanged(i, open) { // the kernel ends a lease by itself after 45 s
			_ = os.Rename(copied, w.set.pathOf(i))
		}
		_ = os.Remove(copied)
		w.release(i)
	}
}

func (w *Writer) isUnchanged(i int, open *os.File) bool {
	info, err := open.Stat()
	return err == nil && w.set.Files[i].matches(info)
}

// copy copies the indexed bytes of a file, which may have grown since if it is a log. It returns the copy's temporary path.
func (w *Writer) copy(ctx context.Context, i int, open *os.File) (string, error) {
	f := w.set.Files[i]
	path := w.set.pathOf(i) + ".copy"
	info, err := open.Stat()
	if err != nil {
		return path, err
	}
	if err := copyFile(ctx, open, path, f.Bytes); err != nil {
		return path, err
	}
	modified := time.Unix(0, f.Modified)
	return path, cmp.Or(os.Chtimes(path, modified, modified), os.Chown(path, ownerOf(info), -1))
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

// Finish completes the set. save is nil for copies.
func (w *Writer) Finish(save *Save) error {
	w.mu.Lock()
	defer w.mu.Unlock()
	w.set.Save = save
	return w.set.writeIndex()
}

// Close ends the protection. The program's processes must be gone, unless the set is then deleted.
func (w *Writer) Close() {
	w.stop()
	w.watcher.Wait()
	for i := range w.leases {
		w.release(i)
	}
}
