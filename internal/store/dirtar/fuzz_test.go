package dirtar

import (
	"archive/tar"
	"bytes"
	"errors"
	"os"
	"testing"
)

// No archive leaves a link that points outside the directory. Entries are fuzzed
// instead of bytes, which would rarely pass tar's header checksum.
func FuzzUnpack(f *testing.F) {
	f.Add("d", "d/link", "../file", "file")
	f.Add("d", "link", "..", "link/file")
	f.Add("d", ".", "/", "../file")
	f.Fuzz(func(t *testing.T, subdirectory, link, target, file string) {
		var archive bytes.Buffer
		w := tar.NewWriter(&archive)
		if errors.Join(w.WriteHeader(&tar.Header{Typeflag: tar.TypeDir, Name: subdirectory}),
			w.WriteHeader(&tar.Header{Typeflag: tar.TypeSymlink, Name: link, Linkname: target}),
			w.WriteHeader(&tar.Header{Typeflag: tar.TypeReg, Name: file}), w.Close()) != nil {
			return
		}
		dir, err := os.OpenRoot(t.TempDir())
		must(t, err)
		defer dir.Close()
		for _, suffix := range []string{".member-0", ".member-1"} {
			_ = unpack(bytes.NewReader(archive.Bytes()), dir, suffix) // files left by a failure must be safe too
		}
		if warning := list(t, dir).Warning(); warning != "" {
			t.Error(warning)
		}
	})
}
