package blobtest

import (
	"errors"
	"os"
	"path/filepath"
	"sync"
	"syscall"
	"testing"
)

// Hang blocks every request to the file:// store in dir inside the kernel, in all processes, until
// resume is called or the test ends. The store must have an ID, which requests read first.
//
// A FIFO takes the place of that file. Unlike a FUSE mount, it needs no privileges, and leaves
// nothing unkillable behind if the test crashes.
func Hang(t testing.TB, dir string) (resume func()) {
	t.Helper()
	id := filepath.Join(dir, "store-id")
	saved, fifo, next := id+".saved", id+".fifo", id+".next"
	if err := errors.Join(os.Link(id, saved), syscall.Mkfifo(fifo, 0o666), os.Link(fifo, next), os.Rename(next, id)); err != nil {
		t.Fatal(err)
	}
	resume = sync.OnceFunc(func() {
		err := os.Rename(saved, id)
		// Opening wakes the blocked readers. They read no ID, as after a remount.
		f, openErr := os.OpenFile(fifo, os.O_RDWR, 0)
		if err := errors.Join(err, openErr, f.Close(), os.Remove(fifo)); err != nil {
			t.Error(err)
		}
	})
	t.Cleanup(resume)
	return resume
}
