package cache

import (
	"archive/tar"
	"bytes"
	"compress/gzip"
	"context"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"syscall"
	"testing"

	"github.com/klauspost/compress/zstd"
	"golang.org/x/sys/unix"

	"github.com/gangd/gangd/internal/fleet/weights"
)

const layerBytes = 1 << 20

func openAsRoot(t *testing.T, limit int64) *Cache {
	if os.Geteuid() != 0 && os.Getenv("CI") == "" {
		t.Skip("only root can unpack layers")
	}
	return openCache(t, t.TempDir(), limit)
}

// tarOf returns an archive in which each file holds Size bytes of "x".
func tarOf(t *testing.T, headers ...tar.Header) string {
	var b strings.Builder
	w := tar.NewWriter(&b)
	for _, h := range headers {
		must(t, w.WriteHeader(&h))
		w.Write(bytes.Repeat([]byte("x"), int(h.Size)))
	}
	must(t, w.Close())
	return b.String()
}

func gzipped(s string) string {
	var b strings.Builder
	w := gzip.NewWriter(&b)
	w.Write([]byte(s))
	w.Close()
	return b.String()
}

func zstdCompressed(s string) string { return string(zstd.EncodeTo(nil, []byte(s))) }

func newImage(layers ...string) model {
	m := model{byID: make(map[string]string)}
	manifest := weights.Manifest{Format: weights.Format}
	for i, content := range layers {
		h := weights.NewHasher()
		h.Write([]byte(content))
		f := h.File(fmt.Sprintf("%02d", i))
		f.Unpacked = layerBytes
		manifest.Files = append(manifest.Files, f)
		m.byID[f.ID()] = content
	}
	m.manifest, m.digest = manifest.Encode()
	return m
}

// publish downloads an image, and calls beforeUnpack once all pieces are stored.
func publish(ctx context.Context, c *Cache, m model, beforeUnpack func()) error {
	d, err := c.Begin(ctx, m.manifest, nil)
	if err != nil {
		return err
	}
	defer d.Close()
	for p := range d.Missing() {
		err = errors.Join(err, d.Store(ctx, p, m.piece(p)))
	}
	beforeUnpack()
	return errors.Join(err, d.Publish())
}

func leaseImage(t *testing.T, c *Cache, m model) *Lease {
	t.Helper()
	must(t, publish(t.Context(), c, m, func() {}))
	lease, err := Acquire(string(c.dir), m.digest)
	must(t, err)
	t.Cleanup(func() { lease.Close() })
	return lease
}

func layerDir(t *testing.T, lease *Lease, i int) string {
	t.Helper()
	dir, err := lease.Layer(fmt.Sprintf("%02d", i))
	must(t, err)
	return dir
}

func checkExists(t *testing.T, path string, want bool) {
	t.Helper()
	if _, err := os.Lstat(path); (err == nil) != want {
		t.Errorf("%s: %v, want exists = %t", path, err, want)
	}
}

func TestLayer_KeepsOnlySafeMetadata(t *testing.T) {
	c := openAsRoot(t, 0)
	outside := t.TempDir()
	defer syscall.Umask(syscall.Umask(0o077))
	dir := layerDir(t, leaseImage(t, c, newImage(tarOf(t,
		tar.Header{Name: "implied/sudo", Mode: 0o4755, Uid: 65535, Gid: 65536},
		tar.Header{Name: "tmp/", Mode: 0o1777, PAXRecords: map[string]string{paxXattr + "trusted.overlay.opaque": "y", paxXattr + "user.a": "b"}},
		tar.Header{Name: "null", Typeflag: tar.TypeChar, Devmajor: 1, Devminor: 3},
		tar.Header{Name: "null2", Typeflag: tar.TypeLink, Linkname: "null"},
		tar.Header{Name: outside + "/"},
		tar.Header{Name: "out", Typeflag: tar.TypeSymlink, Linkname: outside},
		tar.Header{Name: "out/file"},
	))), 0)
	for name, want := range map[string]string{"..": "700 0:0", ".": "755 0:0", "implied": "755 0:0", "implied/sudo": "4755 65535:65534", "tmp": "1777 0:0"} {
		var s unix.Stat_t
		must(t, unix.Lstat(filepath.Join(dir, name), &s))
		if got := fmt.Sprintf("%o %d:%d", s.Mode&0o7777, s.Uid, s.Gid); got != want {
			t.Errorf("%s: got %s, want %s", name, got, want)
		}
	}
	for name, want := range map[string]error{"user.a": nil, "trusted.overlay.opaque": unix.ENODATA} {
		if _, err := unix.Getxattr(dir+"/tmp", name, nil); err != want {
			t.Errorf("%s: got %v, want %v", name, err, want)
		}
	}
	checkExists(t, dir+"/null", false)
	checkExists(t, outside+"/file", false)
	checkExists(t, dir+outside+"/file", true)
}

func TestLayer_InvalidContentIsNotTheNodesFault(t *testing.T) {
	c := openAsRoot(t, 0)
	valid := tarOf(t, tar.Header{Name: "a", Size: 4000})
	for name, content := range map[string]string{
		"no archive":        strings.Repeat("?", 2000),
		"truncated":         valid[:2000],
		"truncated gzip":    gzipped(valid)[:50],
		"truncated zstd":    zstdCompressed(valid)[:50],
		"too large":         tarOf(t, tar.Header{Name: "a", Size: layerBytes}, tar.Header{Name: "b", Size: 1}),
		"parent directory":  tarOf(t, tar.Header{Name: "../a"}),
		"below a file":      tarOf(t, tar.Header{Name: "a"}, tar.Header{Name: "a/b"}),
		"long name":         tarOf(t, tar.Header{Name: strings.Repeat("a", 300)}),
		"dangling link":     tarOf(t, tar.Header{Name: "a", Typeflag: tar.TypeLink, Linkname: "b"}),
		"link to directory": tarOf(t, tar.Header{Name: "b/"}, tar.Header{Name: "a", Typeflag: tar.TypeLink, Linkname: "b"}),
		"huge attribute":    tarOf(t, tar.Header{Name: "a", PAXRecords: map[string]string{paxXattr + "user.a": strings.Repeat("a", 70000)}}),
	} {
		if _, err := leaseImage(t, c, newImage(content)).Layer("00"); !errors.Is(err, ErrBadLayer) {
			t.Errorf("%s: got %v, want ErrBadLayer", name, err)
		}
	}
}

func TestLayer_InterruptionAndLocalDamageAreRetried(t *testing.T) {
	c := openAsRoot(t, 0)
	m := newImage(gzipped(tarOf(t, tar.Header{Name: "a"})))
	err := publish(t.Context(), c, m, func() {
		for id, content := range m.byID {
			must(t, os.WriteFile(c.dir.partial(id), bytes.Repeat([]byte("?"), len(content)), 0o600))
		}
	})
	if !errors.Is(err, ErrRestart) {
		t.Fatalf("publishing a damaged file returned %v, want ErrRestart", err)
	}
	if ctx, cancel := context.WithCancel(t.Context()); publish(ctx, c, m, cancel) == nil {
		t.Fatal("published after cancellation")
	}
	checkUsable(t, c, false, m)
	checkExists(t, layerDir(t, leaseImage(t, c, m), 0)+"/a", true)
}

func TestLayer_TagsShareSpaceUntilTheLastIsEvicted(t *testing.T) {
	c := openAsRoot(t, 3*layerBytes+layerBytes/2)
	tag := func(names ...string) model {
		for i, name := range names {
			names[i] = tarOf(t, tar.Header{Name: name})
		}
		return newImage(names...)
	}
	monday := leaseImage(t, c, tag("base", "monday"))
	base, top := layerDir(t, monday, 0), layerDir(t, monday, 1)
	must(t, os.Mkdir(base+"/once", 0o700))
	tuesday := leaseImage(t, c, tag("base", "tuesday"))
	checkFault(t, publish(t.Context(), c, tag("base", "wednesday"), nil), weights.CacheFull)
	checkFault(t, publish(t.Context(), c, tag("a", "b", "c", "d"), nil), weights.TooLarge)
	monday.Close()
	leaseImage(t, c, tag("base", "wednesday")).Close()
	checkExists(t, top, false)
	checkExists(t, base+"/once", true)
	tuesday.Close()
	leaseImage(t, c, tag("a", "b", "c"))
	checkExists(t, base, false)
	c = openAsRoot(t, 0)
	c.freeBytes = func() int64 { return layerBytes / 2 }
	checkFault(t, publish(t.Context(), c, tag("a"), nil), weights.DiskFull)
}

func TestLayer_SurvivesCleanup(t *testing.T) {
	c := openAsRoot(t, 0)
	m := newImage(tarOf(t, tar.Header{Name: "a"}))
	restart := func() { c.Close(); c = openCache(t, string(c.dir), 0) }
	old := leaseImage(t, c, m)
	must(t, os.RemoveAll(c.dir.path(layersDir)))
	checkUsable(t, c, false, m)
	restart()
	if c.Copies()[0].State == weights.Ready {
		t.Error("the version is ready although its layer was deleted")
	}
	lease := leaseImage(t, c, m)
	if old.CheckDiscards() == nil || lease.CheckDiscards() != nil {
		t.Errorf("CheckDiscards returned %v for the old lease and %v for the new one, want an error only for the old lease", old.CheckDiscards(), lease.CheckDiscards())
	}
	dir := layerDir(t, lease, 0)
	must(t, errors.Join(os.RemoveAll(c.dir.path(versionsDir)), os.Mkdir(c.dir.path(scratchDir, "crashed"), 0o700)))
	restart()
	checkExists(t, dir+"/a", true)
	checkExists(t, c.dir.path(scratchDir, "crashed"), false)
	lease.Close()
	restart()
	checkExists(t, dir, false)
}

func TestLayer_NeedsRoot(t *testing.T) {
	if os.Geteuid() == 0 {
		must(t, syscall.Seteuid(nobodyID))
		t.Cleanup(func() { must(t, syscall.Seteuid(0)) })
		t.Setenv("TMPDIR", "/tmp")
	}
	c := openCache(t, t.TempDir(), 0)
	m := newImage(tarOf(t))
	checkFault(t, publish(t.Context(), c, m, func() {}), weights.DiskError)
	checkUsable(t, c, false, m)
}
