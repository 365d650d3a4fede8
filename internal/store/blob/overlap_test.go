package blob

import (
	"bytes"
	"crypto/sha256"
	"errors"
	"fmt"
	"io"
	"os"
	"path/filepath"
	"sync/atomic"
	"testing"
	"time"
)

// observedReader records whether the store had received any data when the content's last part was first read, and at any read.
type observedReader struct {
	*bytes.Reader
	root string

	reachedEnd, sentBeforeEnd, sent atomic.Bool
}

func (r *observedReader) ReadAt(p []byte, offset int64) (int, error) {
	partials, _ := os.ReadDir(filepath.Join(r.root, partialDir))
	for _, partial := range partials {
		if info, err := partial.Info(); err == nil && info.Size() > 0 {
			r.sent.Store(true)
		}
	}
	if offset == minOverlapBytes && !r.reachedEnd.Swap(true) {
		r.sentBeforeEnd.Store(r.sent.Load())
	}
	return r.Reader.ReadAt(p, offset)
}

func TestPutContent_SendsOnlyNewContentWhileHashing(t *testing.T) {
	root := t.TempDir()
	s := openStore(t, "file://"+root)
	first := randomBytes(minOverlapBytes + 1)
	next := bytes.Clone(first)
	clear(next[len(next)/2:])
	similar := bytes.Clone(first)
	similar[sampleBytes] ^= 1
	for _, c := range []struct {
		name             string
		content          []byte
		sent, overlapped bool
	}{
		{"the first save", first, true, true},
		{"the same content", first, false, false},
		{"other content of that size", next, true, true},
		{"a change between the samples", similar, true, false},
	} {
		w := &observedReader{Reader: bytes.NewReader(c.content), root: root}
		a, err := s.PutContent(t.Context(), "a/", w, "", "")
		if err != nil || a.Key != fmt.Sprintf("a/%x", sha256.Sum256(c.content)) {
			t.Fatalf("%s: got %+v, %v", c.name, a, err)
		}
		if stored, err := os.ReadFile(filepath.Join(root, a.Key)); !bytes.Equal(stored, c.content) {
			t.Errorf("%s: the object differs: %v", c.name, err)
		}
		if w.sent.Load() != c.sent || w.sentBeforeEnd.Load() != c.overlapped {
			t.Errorf("%s: wrong transfer: sent = %t, sent while hashing = %t", c.name, w.sent.Load(), w.sentBeforeEnd.Load())
		}
	}
}

func TestPutContent_RefusesChangesWhileHashingAndSending(t *testing.T) {
	root := t.TempDir()
	s := openStore(t, "file://"+root)
	first := randomBytes(minOverlapBytes + 1)
	flipped := bytes.Clone(first)
	flipped[0] ^= 1
	c := &changingReader{Reader: bytes.NewReader(first), changed: flipped}
	c.passes.Store(1)
	_, err := s.PutContent(t.Context(), "a/", c, "", "")
	left, _ := filepath.Glob(root + "/*/*")
	if !errors.Is(err, ErrDamaged) || len(left) > 0 {
		t.Errorf("PutContent returned %v and left the files %v, want ErrDamaged and no files", err, left)
	}
}

func TestSyncingWriter_ReportsBackgroundFailure(t *testing.T) {
	f, err := os.Create(filepath.Join(t.TempDir(), "file"))
	if err != nil {
		t.Fatal(err)
	}
	defer f.Close()
	w := &syncingWriter{file: f, onSynced: func() {}, syncResult: make(chan error, 1)}
	w.syncResult <- errBroken
	if err := w.finish(); !errors.Is(err, errBroken) {
		t.Errorf("finish returned %v, want the background sync's error", err)
	}
}

func TestSettledTime_ChangesWithAnyWrite(t *testing.T) {
	file, err := os.Create(filepath.Join(t.TempDir(), "state"))
	if err != nil {
		t.Fatal(err)
	}
	defer file.Close()
	content := io.NewSectionReader(file, 0, 1)
	if got := settledTime(content); !got.IsZero() {
		t.Errorf("settledTime of a new file = %v, want zero", got)
	}
	old := time.Unix(1, 0)
	if err := os.Chtimes(file.Name(), old, old); err != nil || !settledTime(content).Equal(old) {
		t.Errorf("settledTime of an old file = %v (error: %v), want its modification time", settledTime(content), err)
	}
	if _, err := file.WriteString("1"); err != nil || settledTime(content).Equal(old) {
		t.Errorf("settledTime is unchanged after a write (error: %v)", err)
	}
}
