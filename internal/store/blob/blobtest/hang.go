package blobtest

import (
	"crypto/rand"
	"errors"
	"os"
	"path/filepath"
	"sync"
	"testing"
	"time"

	"golang.org/x/sys/unix"
)

// Hang blocks every request to the file:// store in dir inside the kernel, in all processes, until
// resume is called or the test ends. The store must have an ID, which requests read first.
//
// A FIFO takes the place of that file. Unlike a FUSE mount, it needs no privileges, and leaves
// nothing unkillable behind if the test crashes.
func Hang(t testing.TB, dir string) (resume func()) {
	t.Helper()
	id := filepath.Join(dir, "store-id")
	saved := id + ".saved"
	fifo := id + "." + rand.Text()
	next := id + ".next"
	if err := errors.Join(os.Link(id, saved), unix.Mkfifo(fifo, 0o666), os.Link(fifo, next), os.Rename(next, id)); err != nil {
		t.Fatal(err)
	}
	resume = sync.OnceFunc(func() {
		if err := os.Rename(saved, id); err != nil {
			t.Error(err)
		}
		// Opening the FIFO wakes its readers, which find no ID, as during a remount. Keep opening it, in case a
		// reader has looked up the FIFO but is not yet blocked on it.
		go func() {
			for ended := false; !ended; time.Sleep(10 * time.Millisecond) {
				ended = t.Context().Err() != nil
				if f, err := os.OpenFile(fifo, os.O_RDWR, 0); err == nil {
					f.Close()
				}
			}
		}()
	})
	t.Cleanup(resume)
	return resume
}
