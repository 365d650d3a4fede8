package partial

import (
	"errors"
	"testing"
	"time"

	"github.com/gangd/gangd/internal/gang"
	"github.com/gangd/gangd/internal/store/blob"
)

// A suspended S3 server carries out its pending requests in any order.
func TestReader_IgnoresProgressThatArrivesAfterTheFinalManifest(t *testing.T) {
	ctx, g := t.Context(), &gang.Record{ID: "a-00000000"}
	store, err := blob.Open(ctx, "file://"+t.TempDir())
	if err != nil {
		t.Fatal(err)
	}
	u := Upload{Store: store, Gang: g.ID}
	final, first := manifest{Parts: []gang.OutputPart{{Key: "part"}}}, manifest{Deadline: gang.Millis(time.Now().Add(time.Hour))}
	if err := errors.Join(u.write(ctx, 1, final), u.write(ctx, 1, first)); err != nil {
		t.Fatal(err)
	}
	if out, err := (Reader{store}).List(ctx, g, 0); err != nil || len(out.Parts) != 1 || out.UploadingUntil != 0 {
		t.Errorf("got %+v, %v", out, err)
	}
}
