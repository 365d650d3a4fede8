package archive

import (
	"bytes"
	"errors"
	"testing"
	"time"

	"github.com/gangd/gangd/internal/gang"
)

func TestRedact_IsNotUndoneByLaterKeep(t *testing.T) {
	a := openArchive(t)
	ctx := t.Context()
	g := a.newGangWithResult(t, "sea", time.Unix(1_800_000_000, 0), "a sea")
	g.Spec.Params = []byte(`{"prompt":"private"}`)
	g.Spec.Inputs = map[string]gang.Artifact{"image": {Key: "private"}}
	g.Why = "private"
	g.Attempts = []gang.Attempt{{Why: "private"}}
	if err := errors.Join(a.Redact(ctx, g.ID), a.Keep(ctx, g), a.Redact(ctx, g.ID), a.Keep(ctx, g)); err != nil {
		t.Fatal(err)
	}
	if got, err := a.Find(ctx, g.ID); err != nil || got.Spec.GPUs != 8 || bytes.Contains(gang.Encode(got), []byte("private")) {
		t.Errorf("Find = %s, %v, want the gang without its private data", gang.Encode(got), err)
	}
}
