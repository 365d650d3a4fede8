package localsave

import (
	"context"
	"fmt"
	"os"

	"golang.org/x/sys/unix"

	"github.com/gangd/gangd/internal/node/link"
	"github.com/gangd/gangd/internal/store/checkpoint"
)

// Writer creates a Set. Until the Writer is closed, the program cannot change the files that were added with Protect.
type Writer struct {
	set   Set
	guard *Guard
}

// Create starts a set in a new directory, which must be on the same mount as the files.
func Create(dir string) (*Writer, error) {
	if err := os.Mkdir(dir, 0o700); err != nil {
		return nil, err
	}
	return &Writer{set: Set{Dir: dir, BootID: link.BootID()}, guard: newGuard()}, nil
}

// Link adds a file whose content is already in the blob store. It does not protect the file.
func (w *Writer) Link(f checkpoint.File, open *os.File) error { return w.addToIndex(f).link(open) }

// Protect adds a file of the local save at p, and returns the content to list for it in the save's plan. The caller
// must check afterwards that the file has not changed meanwhile. A log may have grown.
func (w *Writer) Protect(ctx context.Context, p checkpoint.Point, f checkpoint.File, open *os.File) (checkpoint.Content, error) {
	if f.SHA256 == "" {
		f.SHA256 = placeholder(p, f)
	}
	file := w.addToIndex(f)
	linked := file.link(open) == nil // fails if the program has deleted the file
	if linked && (!file.needsUpload() || len(w.set.Files) <= maxGuardedFiles && w.guard.add(file)) {
		return f.Content, nil
	}
	return f.Content, file.replaceWithCopy(ctx, open, func() bool { return true })
}

// addToIndex adds a file to the index.
func (w *Writer) addToIndex(f checkpoint.File) linkedFile {
	w.set.Files = append(w.set.Files, File{Rank: f.Rank, Path: f.Path, Bytes: f.Bytes, Modified: f.Modified, IDs: []string{f.SHA256}})
	return w.set.linkedFileAt(len(w.set.Files) - 1)
}

func (f linkedFile) link(open *os.File) error {
	err := unix.Linkat(unix.AT_FDCWD, fmt.Sprint("/proc/self/fd/", open.Fd()), unix.AT_FDCWD, f.path, unix.AT_SYMLINK_FOLLOW)
	return os.NewSyscallError("link "+f.Path, err)
}

// Finish completes the set. save is nil for copies.
func (w *Writer) Finish(save *Save) error {
	w.set.Save = save
	return w.set.writeIndex()
}

// Close ends the protection. The program's processes must be gone, unless the set is then deleted.
func (w *Writer) Close() { w.guard.Close() }
