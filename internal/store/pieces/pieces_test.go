package pieces

import (
	"bytes"
	"crypto/sha256"
	"errors"
	"fmt"
	"io"
	"math/rand/v2"
	"net/http"
	"os"
	"path/filepath"
	"sync"
	"testing"

	"github.com/gangd/gangd/internal/gang"
	"github.com/gangd/gangd/internal/store/blob"
	"github.com/gangd/gangd/internal/store/blob/blobtest"
)

func must(t *testing.T, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

// putSections stores random sections of the given sizes, with a cut after each. It returns the store's directory too.
func putSections(t *testing.T, sizes ...int) (store *blob.Store, dir string, a gang.Artifact, content []byte) {
	dir = t.TempDir()
	store, err := blob.Open(t.Context(), "file://"+dir)
	must(t, err)
	t.Cleanup(func() { store.Close() })
	random := rand.NewChaCha8([32]byte{})
	var whole bytes.Buffer
	a, err = Put(t.Context(), store, "artifacts/a/", func(w *Writer) error {
		for _, size := range sizes {
			if _, err := io.CopyN(io.MultiWriter(w, &whole), random, int64(size)); err != nil {
				return err
			}
			w.Cut()
		}
		return nil
	})
	must(t, err)
	return store, dir, a, whole.Bytes()
}

func TestPut_RoundTrip(t *testing.T) {
	for _, sizes := range [][]int{{}, {1}, {3, 0, 5}, {maxPieceBytes}, {7, maxPieceBytes + 1, 9}} {
		store, _, a, want := putSections(t, sizes...)
		var got bytes.Buffer
		must(t, Fetch(t.Context(), store, a, &got))
		if !bytes.Equal(got.Bytes(), want) || a.Bytes != int64(len(want)) || a.SHA256 != fmt.Sprintf("%x", sha256.Sum256(want)) {
			t.Errorf("sections of %v: fetched %d bytes for the artifact %+v, want the written content and its digest", sizes, got.Len(), a)
		}
	}
}

func TestOpen_ReadsEveryRange(t *testing.T) {
	store, _, a, want := putSections(t, 3, 1, 1, 1, 1, 1, 1, 2)
	r, err := Open(t.Context(), store, a.Key)
	must(t, err)
	defer r.Close()
	for start := range len(want) + 1 {
		for end := start; end <= len(want)+1; end++ {
			_, err := r.Seek(int64(start), io.SeekStart)
			must(t, err)
			got, err := io.ReadAll(io.LimitReader(r, int64(end-start)))
			if err != nil || !bytes.Equal(got, want[start:min(end, len(want))]) {
				t.Errorf("bytes %d to %d: read the wrong content %v (error: %v)", start, end, got, err)
			}
		}
	}
}

func TestOpen_RequestsPiecesAhead(t *testing.T) {
	server := blobtest.NewS3(t)
	store, err := blob.Open(t.Context(), server.URL)
	must(t, err)
	defer store.Close()
	const want = "abcd"
	a, err := Put(t.Context(), store, "artifacts/a/", func(w *Writer) error {
		for _, letter := range []byte(want) {
			if _, err := w.Write([]byte{letter}); err != nil {
				return err
			}
			w.Cut()
		}
		return nil
	})
	must(t, err)
	r, err := Open(t.Context(), store, a.Key)
	must(t, err)
	defer r.Close()

	var arrived sync.WaitGroup
	arrived.Add(3)
	together := func(server http.Handler, w http.ResponseWriter, r *http.Request) {
		arrived.Done()
		arrived.Wait()
		server.ServeHTTP(w, r)
	}
	server.Plan(http.MethodGet, nil, together, together, together)
	if got, err := io.ReadAll(r); err != nil || string(got) != want {
		t.Errorf("read %q (error: %v), want abcd", got, err)
	}
}

func TestFetch_DetectsDamage(t *testing.T) {
	overwrite := func(content string) func(string) error {
		return func(path string) error { return os.WriteFile(path, []byte(content), 0o600) }
	}
	for name, c := range map[string]struct {
		extension string
		damage    func(string) error
		want      error
	}{
		"a lost piece":     {pieceExtension, os.Remove, blob.ErrNotFound},
		"an altered piece": {pieceExtension, overwrite("abc"), blob.ErrDamaged},
		"a truncated list": {gang.PiecesExtension, overwrite("{"), blob.ErrDamaged},
		"an empty list":    {gang.PiecesExtension, overwrite("{}"), blob.ErrDamaged},
		"a path in a list": {gang.PiecesExtension, overwrite(`{"pieces":[{"sha256":"../b/x","bytes":6}]}`), blob.ErrDamaged},
	} {
		store, dir, a, _ := putSections(t, 3, 3)
		objects, err := filepath.Glob(dir + "/artifacts/a/*" + c.extension)
		must(t, errors.Join(err, c.damage(objects[0])))
		if err := Fetch(t.Context(), store, a, io.Discard); !errors.Is(err, c.want) {
			t.Errorf("%s: got %v, want %v", name, err, c.want)
		}
	}
}
