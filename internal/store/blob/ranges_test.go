package blob

import (
	"bytes"
	"crypto/rand"
	"errors"
	"net/http"
	"os"
	"path/filepath"
	"strings"
	"sync"
	"testing"

	"github.com/gangd/gangd/internal/gang"
	"github.com/gangd/gangd/internal/store/blob/blobtest"
)

// putLarge stores an object of three ranges, the last of them short.
func putLarge(t *testing.T, s *Store) (gang.Artifact, []byte) {
	content := make([]byte, 2*minRangeBytes+7)
	rand.Read(content)
	a, err := s.PutContent(t.Context(), "large/", bytes.NewReader(content), "", "text/plain")
	if err != nil {
		t.Fatal(err)
	}
	return a, content
}

func fetchFile(t *testing.T, s *Store, a gang.Artifact) ([]byte, error) {
	f, err := os.Create(filepath.Join(t.TempDir(), "file"))
	if err != nil {
		t.Fatal(err)
	}
	defer f.Close()
	if err := s.FetchFile(t.Context(), a, f); err != nil {
		return nil, err
	}
	return os.ReadFile(f.Name())
}

func TestFetchFile_Verifies(t *testing.T) {
	forEachStore(t, func(t *testing.T, s *Store) {
		a, content := putLarge(t, s)
		if got, err := fetchFile(t, s, a); err != nil || !bytes.Equal(got, content) {
			t.Errorf("FetchFile wrote %d bytes and returned %v, want the stored content", len(got), err)
		}
		corrupt := a
		truncated := a
		missing := a
		corrupt.SHA256 = strings.Repeat("0", 64)
		truncated.Bytes = 2 * a.Bytes
		missing.Key = "large/missing"
		for a, want := range map[gang.Artifact]error{corrupt: ErrDamaged, truncated: ErrDamaged, missing: ErrNotFound} {
			if _, err := fetchFile(t, s, a); !errors.Is(err, want) {
				t.Errorf("%+v: got %v, want %v", a, err, want)
			}
		}
	})
}

func TestFetchFile_RequestsRangesInParallelAndResumesThem(t *testing.T) {
	server := blobtest.NewS3(t)
	s := openWithoutSDKRetries(t, server)
	a, content := putLarge(t, s)
	var arrived sync.WaitGroup
	arrived.Add(3)
	together := func(server http.Handler, w http.ResponseWriter, r *http.Request) {
		arrived.Done()
		arrived.Wait()
		blobtest.CutResponse(server, w, r)
	}
	server.Plan(http.MethodGet, together, together, together)
	if got, err := fetchFile(t, s, a); err != nil || !bytes.Equal(got, content) {
		t.Errorf("FetchFile wrote %d bytes and returned %v, want the stored content", len(got), err)
	}
}
