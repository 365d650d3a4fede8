package checkpoints

import (
	"testing"

	"github.com/gangd/gangd/internal/node/link/linkpb"
	"github.com/gangd/gangd/internal/store/blob"
	"github.com/gangd/gangd/internal/store/blob/blobtest"
	"github.com/gangd/gangd/plugins/driver/keeper/machine"
)

// A lane reports that its GPUs are free only after Close.
func TestUploader_ClosesWhileTheStoreHangs(t *testing.T) {
	dir := t.TempDir()
	id, err := blob.Identify(t.Context(), "file://"+dir)
	if err != nil {
		t.Fatal(err)
	}
	blobtest.Hang(t, dir)
	var event machine.Event
	u := Uploader{Post: func(e machine.Event) { event = e }}
	u.Commit(t.Context(), machine.Commit{
		Run:   &linkpb.Run{Gang: "sea-1", Attempt: 1, BlobUrl: blob.WithID("file://"+dir, id)},
		Order: &linkpb.Commit{Step: 1},
	})
	u.Close()
	if committed, ok := event.(machine.Committed); !ok || committed.Err == nil {
		t.Errorf("got %+v, want a failed commit", event)
	}
}
