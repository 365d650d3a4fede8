package keeper

import (
	"context"
	"fmt"
	"io"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"golang.org/x/sys/unix"
)

// A log collector opens the FIFO and reads until EOF. It must reach EOF when the lane ends, even if the ranks never
// wrote a line.
func TestForwarder_OpensFIFOWithoutLines(t *testing.T) {
	path := filepath.Join(t.TempDir(), "stdout.fifo")
	if err := unix.Mkfifo(path, 0o600); err != nil {
		t.Fatal(err)
	}
	ctx, end := context.WithCancel(t.Context())
	defer end()
	go newForwarder(path).run(ctx)
	opened := make(chan struct{})
	ended := make(chan struct{})
	go func() {
		defer close(ended)
		reader, err := os.Open(path) // blocks until there is a writer
		if err != nil {
			t.Error(err)
			return
		}
		defer reader.Close()
		close(opened)
		if n, err := reader.Read(make([]byte, 1)); n != 0 || err == nil {
			t.Errorf("read %d bytes and %v, want the end of the file", n, err)
		}
	}()
	for _, step := range []struct {
		what string
		done chan struct{}
	}{{"opened", opened}, {"at EOF", ended}} {
		select {
		case <-step.done:
		case <-time.After(5 * time.Second):
			t.Fatalf("the collector's end of the FIFO is not %s", step.what)
		}
		end()
	}
}

// A program prints more than the forwarder holds while the collector is stalled, and one more line later.
func TestForwarder_SurvivesABurstWhileTheCollectorIsStalled(t *testing.T) {
	const printed = 15000
	path := filepath.Join(t.TempDir(), "stdout.fifo")
	if err := unix.Mkfifo(path, 0o600); err != nil {
		t.Fatal(err)
	}
	ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
	defer cancel()
	f := newForwarder(path)
	for i := range printed {
		f.put(fmt.Appendf(nil, "%099d\n", i))
	}

	running, stop := context.WithCancel(ctx)
	defer stop()
	go f.run(running)
	collector, err := os.Open(path)
	if err != nil {
		t.Fatal(err)
	}
	defer collector.Close()
	go func() {
		f.flush(ctx)
		f.put([]byte("next\n"))
		f.flush(ctx)
		stop()
	}()
	collected, err := io.ReadAll(collector)
	if err != nil {
		t.Fatal(err)
	}

	lines := strings.Split(strings.TrimSuffix(string(collected), "\n"), "\n")
	kept := len(lines) - 2
	want := []string{
		fmt.Sprintf("%099d", kept-1),
		fmt.Sprintf("gangd: %d lines were dropped here because the log reader stalled", printed-kept),
		"next",
	}
	if got := lines[kept-1:]; !slices.Equal(got, want) {
		t.Errorf("the log ends with %q, want %q", got, want)
	}
}

func TestForwarder_DropsNothingWhileTheCollectorReads(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		const batches = 100
		batch := []byte(strings.Repeat("a line\n", 10_000))
		f := newForwarder("")
		go func() {
			for range batches {
				f.put(batch)
			}
		}()
		for i := range batches {
			time.Sleep(10 * time.Millisecond)
			if got := f.take(); len(got) != len(batch) {
				t.Fatalf("batch %d is %.80q", i, got)
			}
		}
	})
}
