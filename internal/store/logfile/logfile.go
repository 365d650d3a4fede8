// Package logfile rotates local files by size, with logrotate's names: PATH is
// current, PATH.1 is its predecessor, and so on. The names are part of gangd's
// interface, which rules out libraries that name backups by time.
package logfile

import (
	"errors"
	"fmt"
	"io/fs"
	"os"
)

// Name returns the path of the nth backup; 0 is the current file.
func Name(path string, n int) string {
	if n == 0 {
		return path
	}
	return fmt.Sprintf("%s.%d", path, n)
}

// Rotate frees path by shifting it and its backups by one, keeping at most the
// given number of backups. Missing files are skipped.
func Rotate(path string, backups int) error {
	if backups == 0 {
		return ignoreMissing(os.Remove(path))
	}
	for n := backups; n > 0; n-- {
		if err := ignoreMissing(os.Rename(Name(path, n-1), Name(path, n))); err != nil {
			return err
		}
	}
	return nil
}

func ignoreMissing(err error) error {
	if errors.Is(err, fs.ErrNotExist) {
		return nil
	}
	return err
}

// Writer appends to a file, and rotates it before a write that would exceed
// MaxBytes. A write is never split. After an error, the next write tries again.
// A Writer is not safe for concurrent use.
type Writer struct {
	Path     string
	MaxBytes int64
	Backups  int

	file *os.File
	size int64
}

// Open opens or creates the file. Write calls it as needed.
func (w *Writer) Open() error {
	if w.file != nil {
		return nil
	}
	file, err := os.OpenFile(w.Path, os.O_APPEND|os.O_CREATE|os.O_WRONLY, 0o600)
	if err != nil {
		return err
	}
	info, err := file.Stat()
	if err != nil {
		return errors.Join(err, file.Close())
	}
	w.file = file
	w.size = info.Size()
	return nil
}

// Write implements io.Writer.
func (w *Writer) Write(p []byte) (int, error) {
	if err := w.Open(); err != nil {
		return 0, err
	}
	if w.size > 0 && w.size+int64(len(p)) > w.MaxBytes {
		if err := errors.Join(w.Close(), Rotate(w.Path, w.Backups), w.Open()); err != nil {
			return 0, err
		}
	}
	n, err := w.file.Write(p)
	w.size += int64(n)
	return n, err
}

// Close closes the file if it is open.
func (w *Writer) Close() error {
	if w.file == nil {
		return nil
	}
	file := w.file
	w.file = nil
	return file.Close()
}
