package cache

import (
	"context"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/gangd/gangd/internal/fleet/weights"
)

type model struct {
	manifest []byte
	digest   string
	contents []string
	byID     map[string]string
}

func newModel(contents ...string) model {
	m := model{contents: contents, byID: make(map[string]string)}
	manifest := weights.Manifest{Format: weights.Format}
	for i, content := range contents {
		h := weights.NewHasher()
		h.Write([]byte(content))
		f := h.File(fmt.Sprint("dir/", i))
		manifest.Files = append(manifest.Files, f)
		m.byID[f.ID()] = content
	}
	m.manifest, m.digest = manifest.Encode()
	return m
}

func (m model) piece(p Piece) *strings.Reader { return strings.NewReader(m.byID[p.FileID][p.Offset:]) }

func must(t *testing.T, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

func openCache(t *testing.T, dir string, limit int64) *Cache {
	t.Helper()
	c, err := Open(dir, limit)
	must(t, err)
	t.Cleanup(func() { c.Close() })
	return c
}

// downloadAndCheck downloads a model, and checks its content and the number of bytes transferred.
func downloadAndCheck(t *testing.T, c *Cache, m model, wantBytes int64) {
	t.Helper()
	d, err := c.Begin(t.Context(), m.manifest, nil)
	must(t, err)
	defer d.Close()
	var bytes int64
	for p := range d.Missing() {
		must(t, d.Store(t.Context(), p, m.piece(p)))
		bytes += p.Bytes
	}
	must(t, d.Publish())
	if bytes != wantBytes {
		t.Fatalf("fetched %d bytes, want %d", bytes, wantBytes)
	}
	lease, err := Acquire(string(c.dir), m.digest)
	must(t, err)
	defer lease.Close()
	for i, want := range m.contents {
		if got, err := os.ReadFile(filepath.Join(lease.Dir, fmt.Sprint("dir/", i))); err != nil || string(got) != want {
			t.Fatalf("file %d is wrong: %v", i, err)
		}
	}
}

func checkUsable(t *testing.T, c *Cache, want bool, models ...model) {
	t.Helper()
	for i, m := range models {
		lease, err := Acquire(string(c.dir), m.digest)
		if (err == nil) != want {
			t.Fatalf("model %d: got %v, want usable = %t", i, err, want)
		} else if err == nil {
			lease.Close()
		}
	}
}

func checkFault(t *testing.T, err error, code weights.FaultCode) {
	t.Helper()
	if f := (weights.Fault{}); !errors.As(err, &f) || f.Code != code {
		t.Fatalf("got %v, want %s", err, code)
	}
}

func TestCache_VersionsShareFilesAndSurviveRestarts(t *testing.T) {
	dir := t.TempDir()
	c := openCache(t, dir, 12)
	first := newModel("shared", "one", "one", "")
	second := newModel("shared", "two")
	downloadAndCheck(t, c, first, 9)
	_, err := Open(dir, 12)
	checkFault(t, err, weights.DiskError)
	c.Close()
	c = openCache(t, dir, 12)
	if got := c.Copies(); len(got) != 1 || got[0].State != weights.Ready || got[0].Bytes != 9 {
		t.Fatalf("Copies() after a restart = %+v, want one ready version of 9 bytes", got)
	}
	downloadAndCheck(t, c, second, 3)
	checkUsable(t, c, true, first, second)
}

func TestCache_ServesAndResumesOnlyVerifiedPieces(t *testing.T) {
	dir := t.TempDir()
	c := openCache(t, dir, 0)
	m := newModel(strings.Repeat("x", weights.PieceBytes) + "tail")
	d, err := c.Begin(t.Context(), m.manifest, nil)
	must(t, err)
	noWait, cancel := context.WithCancel(t.Context())
	cancel()
	for p := range d.Missing() {
		if p.Offset == 0 {
			must(t, d.Store(t.Context(), p, m.piece(p)))
		} else {
			checkFault(t, d.Store(t.Context(), p, strings.NewReader("t")), weights.SourceUnavailable)
			checkFault(t, d.Store(t.Context(), p, strings.NewReader("fail")), weights.SourceCorrupt)
		}
		f, err := c.OpenRange(noWait, m.digest, p.FileID, 0, p.Offset)
		f.Close()
		if (err == nil) != (p.Offset == 0) {
			t.Fatalf("OpenRange up to byte %d returned %v, want success only for the verified piece", p.Offset, err)
		}
	}
	if d.Publish() == nil {
		t.Fatal("published an incomplete version")
	}
	checkUsable(t, c, false, m)
	c.Close()
	downloadAndCheck(t, openCache(t, dir, 0), m, 4)
}

func TestEviction_SkipsVersionsInUse(t *testing.T) {
	c := openCache(t, t.TempDir(), 12)
	leased := newModel("aaaa")
	old := newModel("bbbb")
	recent := newModel("cccc")
	next := newModel("dddd")
	for _, m := range []model{leased, old, recent} {
		downloadAndCheck(t, c, m, 4)
	}
	lease, err := Acquire(string(c.dir), leased.digest)
	must(t, err)
	defer lease.Close()
	for i, m := range []model{leased, old, recent} {
		must(t, os.Chtimes(c.dir.version(m.digest), time.Time{}, time.Unix(int64(i+1), 0)))
	}
	downloadAndCheck(t, c, next, 4)
	checkUsable(t, c, false, old)

	_, err = c.Begin(t.Context(), newModel("eeeeeeee").manifest, []string{recent.digest})
	checkFault(t, err, weights.CacheFull)
	_, err = c.Begin(t.Context(), newModel("thirteen bytes").manifest, nil)
	checkFault(t, err, weights.TooLarge)
	checkUsable(t, c, true, leased, recent, next)
	if files, _ := os.ReadDir(c.dir.path(filesDir)); len(files) != 3 || len(c.Copies()) != 3 {
		t.Fatalf("the cache has %d files and the copies %+v, want 3 of each", len(files), c.Copies())
	}
}

func TestEviction_OnFullDiskOnlyIfVersionThenFits(t *testing.T) {
	c := openCache(t, t.TempDir(), 100)
	old := newModel("aaaa")
	downloadAndCheck(t, c, old, 4)
	c.freeBytes = func() int64 { return 1 }
	_, err := c.Begin(t.Context(), newModel("bbbbbb").manifest, nil)
	checkFault(t, err, weights.DiskFull)
	checkUsable(t, c, true, old)
	downloadAndCheck(t, c, newModel("bbbbb"), 5)
	checkUsable(t, c, false, old)
}

func TestTrim_FreesTheReserve(t *testing.T) {
	c := openCache(t, t.TempDir(), 100)
	leased := newModel("aaaa")
	old := newModel("bbbb")
	recent := newModel("cccc")
	for _, m := range []model{leased, old, recent} {
		downloadAndCheck(t, c, m, 4)
	}
	lease, err := Acquire(string(c.dir), leased.digest)
	must(t, err)
	defer lease.Close()
	for i, m := range []model{leased, old, recent} {
		must(t, os.Chtimes(c.dir.version(m.digest), time.Time{}, time.Unix(int64(i+1), 0)))
	}
	c.freeBytes = func() int64 { return 12 - 4*int64(len(c.versions)) }
	c.SetFreeSpaceReserve(func() int64 { return 3 })
	if evicted, err := c.Trim(); !evicted || err != nil {
		t.Fatalf("Trim() = %t, %v, want true, nil", evicted, err)
	}
	checkUsable(t, c, false, old)
	checkUsable(t, c, true, leased, recent)
}

func TestDownload_RepairsDamagedFiles(t *testing.T) {
	for _, silent := range []bool{false, true} {
		c := openCache(t, t.TempDir(), 0)
		m := newModel("shared", "one")
		other := newModel("shared", "two")
		downloadAndCheck(t, c, m, 9)
		downloadAndCheck(t, c, other, 3)
		path := filepath.Join(c.dir.data(m.digest), "dir/0")
		must(t, errors.Join(os.Chmod(path, 0o644), os.WriteFile(path, []byte("broken"), 0)))
		if silent {
			must(t, os.Chtimes(path, verifiedTime, verifiedTime))
			must(t, c.Verify(t.Context(), m.digest))
		}
		checkUsable(t, c, false, m, other)
		downloadAndCheck(t, c, m, 6)
		downloadAndCheck(t, c, other, 0)
	}
}

func TestScrub_DiscardsOnlyDamagedFiles(t *testing.T) {
	c := openCache(t, t.TempDir(), 0)
	m := newModel("shared", "one")
	other := newModel("shared", "two")
	downloadAndCheck(t, c, m, 9)
	downloadAndCheck(t, c, other, 3)
	lease, err := Acquire(string(c.dir), m.digest)
	must(t, err)
	defer lease.Close()
	path := filepath.Join(lease.Dir, "dir/1")
	must(t, errors.Join(os.Chmod(path, 0o644), os.WriteFile(path, []byte("bad"), 0), os.Chtimes(path, verifiedTime, verifiedTime)))
	checkUsable(t, c, true, m)

	var discarded string
	c.Scrub(t.Context(), func(path string, _ error) { discarded += path })
	if discarded != "dir/1" || lease.CheckDiscards() == nil {
		t.Errorf("Scrub discarded %q and CheckDiscards returned %v, want dir/1 and an error", discarded, lease.CheckDiscards())
	}
	checkUsable(t, c, false, m)
	checkUsable(t, c, true, other)
	downloadAndCheck(t, c, m, 3)
}

func TestOpen_ReportsDamageToLeases(t *testing.T) {
	dir := t.TempDir()
	c := openCache(t, dir, 0)
	m := newModel("weights")
	downloadAndCheck(t, c, m, 7)
	lease, err := Acquire(dir, m.digest)
	must(t, err)
	defer lease.Close()
	c.Close()
	openCache(t, dir, 0).Close()
	must(t, lease.CheckDiscards())

	path := filepath.Join(lease.Dir, "dir/0")
	must(t, errors.Join(os.Chmod(path, 0o644), os.Truncate(path, 1)))
	openCache(t, dir, 0)
	if lease.CheckDiscards() == nil {
		t.Error("CheckDiscards returned nil, so the lane would keep using the damaged file")
	}
}

func TestDownload_RebuildsDeletedCache(t *testing.T) {
	dir := filepath.Join(t.TempDir(), "cache")
	c := openCache(t, dir, 0)
	m := newModel("content")
	downloadAndCheck(t, c, m, 7)
	must(t, os.RemoveAll(dir))
	downloadAndCheck(t, c, m, 7)
}

func TestScrub_SkipsFilesThatItCannotOpen(t *testing.T) {
	c := openCache(t, t.TempDir(), 0)
	m := newModel("one")
	downloadAndCheck(t, c, m, 3)
	var reported error
	withoutDescriptors(t, func() { c.Scrub(t.Context(), func(_ string, err error) { reported = err }) })
	checkUsable(t, c, true, m)
	if !errors.Is(reported, syscall.EMFILE) {
		t.Errorf("Scrub reported %v, want EMFILE", reported)
	}
}

func TestVerify_KeepsFilesThatItCannotOpen(t *testing.T) {
	c := openCache(t, t.TempDir(), 0)
	m := newModel("one")
	downloadAndCheck(t, c, m, 3)
	var err error
	withoutDescriptors(t, func() { err = c.Verify(t.Context(), m.digest) })
	if fault, _ := errors.AsType[weights.Fault](err); fault.Code != weights.DiskError {
		t.Errorf("Verify returned %v, want a DiskError fault", err)
	}
	downloadAndCheck(t, c, m, 0)
}

func withoutDescriptors(t *testing.T, f func()) {
	var limit syscall.Rlimit
	must(t, syscall.Getrlimit(syscall.RLIMIT_NOFILE, &limit))
	must(t, syscall.Setrlimit(syscall.RLIMIT_NOFILE, &syscall.Rlimit{Max: limit.Max}))
	f()
	must(t, syscall.Setrlimit(syscall.RLIMIT_NOFILE, &limit))
}
