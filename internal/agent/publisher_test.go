package agent

import (
	"errors"
	"strings"
	"testing"

	"github.com/gangd/gangd/internal/coordinator/msg"
	"github.com/gangd/gangd/internal/gang"
	"github.com/gangd/gangd/internal/store/blob"
)

func TestPublisher_WaitsForEveryFile(t *testing.T) {
	store, err := blob.Open(t.Context(), "file://"+t.TempDir())
	if err != nil {
		t.Fatal(err)
	}
	defer store.Close()
	const id, key = "a-00000000", "gangs/a-00000000.json"
	m := msg.Manifest{
		Gang: id, Artifact: &gang.Artifact{Key: gang.ResultPrefix(id) + "a.mp4"}, Thumbnail: &gang.Artifact{Key: gang.ResultPrefix(id) + "a.png"},
		Outputs: []gang.Output{{Member: 1, SHA256: strings.Repeat("0", 64)}},
	}
	for _, file := range []*gang.Artifact{m.Artifact, m.Thumbnail, m.Outputs[0].Artifact(id)} {
		if _, err := (publisher{store}).Publish(t.Context(), key, m); !errors.Is(err, msg.ErrResultMissing) {
			t.Fatalf("without %s: %v", file.Key, err)
		}
		if _, err := store.Stat(t.Context(), key); !errors.Is(err, blob.ErrNotFound) {
			t.Fatalf("the manifest was written without %s: %v", file.Key, err)
		}
		if err := store.Mark(t.Context(), file.Key); err != nil {
			t.Fatal(err)
		}
	}
	if _, err := (publisher{store}).Publish(t.Context(), key, m); err != nil {
		t.Errorf("with all files: %v", err)
	}
}
