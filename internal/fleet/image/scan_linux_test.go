package image

import (
	"archive/tar"
	"bytes"
	"compress/gzip"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"net/http"
	"os"
	"path/filepath"
	"runtime"
	"strings"
	"syscall"
	"testing"

	"github.com/klauspost/compress/zstd"
	"github.com/moby/go-archive"
)

// tarOf returns an archive of the entries. Each entry is "dir/", "symlink>target", "hardlink=target", or the name of
// a file of the given size.
func tarOf(size int, entries ...string) []byte {
	var b bytes.Buffer
	w := tar.NewWriter(&b)
	for _, entry := range entries {
		h := tar.Header{Name: entry, Mode: 0o755}
		if name, target, found := strings.Cut(entry, ">"); found {
			h.Name = name
			h.Linkname = target
			h.Typeflag = tar.TypeSymlink
		} else if name, target, found := strings.Cut(entry, "="); found {
			h.Name = name
			h.Linkname = target
			h.Typeflag = tar.TypeLink
		} else if !strings.HasSuffix(entry, "/") {
			h.Size = int64(size)
		}
		_ = w.WriteHeader(&h)
		_, _ = w.Write(make([]byte, h.Size))
	}
	w.Close()
	return b.Bytes()
}

func TestScan_AgreesWithDocker(t *testing.T) {
	for _, entries := range []string{
		"", "./ /a/ a/b a/ c=a/b", "a/b/c/d/e/f/g", "../a", "a/../../b", "a=lower", "a b=../a", "a b=/a", "a a=a", "a/ b=a", "a/b a c=a/b",
		"a a/b", "a a/ a/b", "a>", "a>a a/b", "a>.. a/b", "d/ a>d a/b c=d/b", "d/ a>/d a/b c=a/b", "a>/new a/b", "a>new a/b", "a>/.. a/b",
		"a>missing b=a", "d/.wh.a", ".wh.", "a .wh.a", ".wh.a a/ a/b", ".wh.a a/b", strings.Repeat("n", 256),
	} {
		layer := tarOf(5000, strings.Fields(entries)...)
		dir := t.TempDir()
		dockerErr := archive.Unpack(bytes.NewReader(layer), dir, &archive.TarOptions{NoLchown: true, WhiteoutFormat: archive.OverlayWhiteoutFormat})
		var dockerBytes int64
		_ = filepath.Walk(dir, func(_ string, info fs.FileInfo, err error) error {
			dockerBytes += info.Sys().(*syscall.Stat_t).Blocks * 512 / int64(info.Sys().(*syscall.Stat_t).Nlink)
			return err
		})
		if got, err := scan(bytes.NewReader(layer), 1<<20); (err == nil) != (dockerErr == nil) || err == nil && got < dockerBytes {
			t.Errorf("%.40q: got %d bytes and %v; Docker used %d with %v", entries, got, err, dockerBytes, dockerErr)
		}
	}
}

func TestCopyLayer_LimitsUnpackedSize(t *testing.T) {
	var files []string
	for i := range 20000 { // enough to make the confined process collect garbage
		files = append(files, fmt.Sprint(i))
	}
	var zipped bytes.Buffer
	w := gzip.NewWriter(&zipped)
	w.Write(tarOf(2<<20, "zeros"))
	w.Close()
	encoder, _ := zstd.NewWriter(nil)
	for name, layer := range map[string][]byte{"gzip": zipped.Bytes(), "empty files in zstd": encoder.EncodeAll(tarOf(0, files...), nil), "padding": make([]byte, 2<<20)} {
		im := serveImage(t, func(w http.ResponseWriter, _ *http.Request) { w.Write(layer) })
		if unpacked, err := im.CopyLayer(t.Context(), blobOf(layer), 1<<30, io.Discard); err != nil || unpacked < 2<<20 {
			t.Errorf("%s: CopyLayer = %d, %v, want at least 2 MiB", name, unpacked, err)
		}
		_, err := im.CopyLayer(t.Context(), blobOf(layer), 1<<20, io.Discard)
		checkRefusal(t, err, "max_image_size")
	}
}

const probeName = "confined-probe"

func init() {
	if os.Args[0] != probeName {
		return
	}
	parent := os.Getppid()
	err := confine()
	done := make(chan bool)
	go func() { // runs on another thread, because init keeps its own
		_, open := os.Open(os.Args[1])
		_, socket := syscall.Socket(syscall.AF_INET, syscall.SOCK_STREAM, 0)
		fmt.Print(err, os.Environ(), runtime.GOMAXPROCS(0))
		for _, err := range []error{open, socket, syscall.Tgkill(parent, parent, 0)} {
			fmt.Print(" ", errors.Is(err, syscall.EPERM))
		}
		close(done)
	}()
	<-done
	os.Exit(0)
}

func TestScanner_IsConfined(t *testing.T) {
	cmd := scannerCommand(t.Context(), 0)
	cmd.Args = []string{probeName, t.TempDir()}
	if out, err := cmd.Output(); err != nil || string(out) != "<nil> [] 1 true true true" {
		t.Errorf("the confined process printed %q (error: %v), want no environment, one thread of Go code and three denied calls", out, err)
	}
}
