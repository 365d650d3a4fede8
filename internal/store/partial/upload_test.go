package partial

import (
	"context"
	"os"
	"path/filepath"
	"testing"
	"testing/synctest"
	"time"

	"github.com/gangd/gangd/internal/store/blob"
	"github.com/gangd/gangd/internal/store/dirtar"
)

func TestUpload_FailsIfAnOutageUsedUpItsTime(t *testing.T) {
	for _, outage := range []bool{false, true} {
		synctest.Test(t, func(t *testing.T) {
			dir := t.TempDir()
			id, _ := blob.Identify(t.Context(), "file://"+dir)
			store, err := blob.Open(t.Context(), blob.WithID("file://"+dir, id))
			if err != nil {
				t.Fatal(err)
			}
			defer store.Close()
			if file := filepath.Join(dir, blob.IDKey); outage && os.Rename(file, file+".away") == nil {
				time.AfterFunc(40*time.Second, func() { _ = os.Rename(file+".away", file) })
			}
			u := Upload{Limits: Limits{Timeout: time.Minute}, Store: store, Gang: "a-00000000", Attempt: 1}
			slow := func(ctx context.Context) *dirtar.Listing { <-ctx.Done(); return new(dirtar.Listing) }
			if err := u.Run(t.Context(), slow); (err != nil) != outage {
				t.Errorf("outage %t: got %v", outage, err)
			}
		})
	}
}
