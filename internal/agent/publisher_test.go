package agent

import (
	"errors"
	"os"
	"strings"
	"testing"

	"github.com/gangd/gangd/internal/coordinator/msg"
	"github.com/gangd/gangd/internal/gang"
	"github.com/gangd/gangd/internal/store/blob"
	"github.com/gangd/gangd/internal/store/delivery"
	"github.com/gangd/gangd/internal/store/dirtar"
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
			t.Fatalf("Publish without %s = %v, want ErrResultMissing", file.Key, err)
		}
		if _, err := store.Stat(t.Context(), key); !errors.Is(err, blob.ErrNotFound) {
			t.Fatalf("the manifest was written without %s: %v", file.Key, err)
		}
		if err := store.Mark(t.Context(), file.Key); err != nil {
			t.Fatal(err)
		}
	}
	if _, err := (publisher{store}).Publish(t.Context(), key, m); err != nil {
		t.Errorf("Publish with all files = %v, want nil", err)
	}
}

// deliver stores the delivery of a member that wrote one file.
func (s resultStore) deliver(u delivery.Upload) {
	dir, err := os.OpenRoot(s.t.TempDir())
	s.must(err)
	s.must(dir.WriteFile("model", []byte{byte(u.Member)}, 0o644))
	u.Files = new(dirtar.Listing)
	u.Checkpoint = new(dirtar.Listing)
	defer u.Files.Close()
	u.Files.Add(s.t.Context(), dirtar.Source{Root: dir})
	s.must(u.Put(s.t.Context(), s.Store))
}

func TestPublisher_WaitsForEveryDeliveryOfItsAttempt(t *testing.T) {
	s := newResultStore(t)
	const id, key = "a-00000000", "gangs/a-00000000.json"
	m := msg.Manifest{Gang: id, Attempt: 2, Uploading: []int{2, 1}}
	for _, ref := range []delivery.Ref{{Gang: id, Attempt: 1, Member: 1}, {Gang: id, Attempt: 2, Member: 2}, {Gang: id, Attempt: 2, Member: 1}} {
		if _, err := (publisher{s.Store}).Publish(t.Context(), key, m); !errors.Is(err, msg.ErrNotUploaded) {
			t.Fatalf("Publish before the upload of %+v = %v, want ErrNotUploaded", ref, err)
		}
		s.deliver(delivery.Upload{Ref: ref})
	}
	for _, leader := range []string{"first", "second"} {
		got, err := (publisher{s.Store}).Publish(t.Context(), key, m)
		s.must(err)
		if len(got.Outputs) != 2 || got.Outputs[0].Member != 1 || *got.Artifact != *got.Outputs[0].Artifact(id) {
			t.Errorf("the %s leader publishes %+v", leader, got)
		}
	}
}

func TestPublisher_RefusesFilesThatARestartMayHaveTruncated(t *testing.T) {
	s := newResultStore(t)
	const id, key = "a-00000000", "gangs/a-00000000.json"
	s.deliver(delivery.Upload{Ref: delivery.Ref{Gang: id, Attempt: 1}, Unflushed: true})
	_, err := (publisher{s.Store}).Publish(t.Context(), key, msg.Manifest{Gang: id, Attempt: 1, Uploading: []int{0}})
	if !errors.Is(err, msg.ErrUploadDamaged) {
		t.Errorf("Publish = %v, want ErrUploadDamaged", err)
	}
}
