package agent

import (
	"errors"
	"strings"
	"testing"

	"github.com/gangd/gangd/internal/coordinator/msg"
	"github.com/gangd/gangd/internal/gang"
	"github.com/gangd/gangd/internal/store/blob"
	"github.com/gangd/gangd/internal/store/checkpoint"
)

// finalStore is a blob store in which gangs of one rank succeed.
type finalStore struct {
	*blob.Store
	t *testing.T
}

func newFinalStore(t *testing.T) finalStore {
	store, err := blob.Open(t.Context(), "file://"+t.TempDir())
	s := finalStore{store, t}
	s.must(err)
	t.Cleanup(func() { store.Close() })
	return s
}

func (s finalStore) must(err error) {
	s.t.Helper()
	if err != nil {
		s.t.Fatal(err)
	}
}

// storePart does what the keeper does, and returns the key of the model's content.
func (s finalStore) storePart(id gang.ID) string {
	ctx, point := s.t.Context(), checkpoint.FinalPoint(id, 1)
	pool, err := checkpoint.OpenFinalPool(ctx, s.Store, point, nil)
	s.must(err)
	content, err := pool.Put(ctx, strings.NewReader("weights"))
	s.must(err)
	shard, err := checkpoint.PutTree(ctx, s.Store, point, 0, checkpoint.Tree{Files: []checkpoint.File{{Path: "model", Content: content}}})
	s.must(err)
	s.must(checkpoint.PutFinalPart(ctx, s.Store, point, 0, checkpoint.FinalPart{World: 1, Shards: []checkpoint.Shard{shard}}))
	return strings.Replace(point.Key(), "manifest.json", content.SHA256+".state", 1)
}

func (s finalStore) publish(id gang.ID, until int64) (*gang.FinalCheckpoint, error) {
	m := msg.Manifest{Gang: id, Attempt: 1, Final: &gang.FinalCheckpoint{Attempt: 1, Until: until}, FinalMembers: []int{0}}
	published, err := publisher{s.Store}.Publish(s.t.Context(), "gangs/"+string(id)+".json", m)
	return published.Final, err
}

func (s finalStore) succeed(id gang.ID, until int64) *gang.FinalCheckpoint {
	s.storePart(id)
	final, err := s.publish(id, until)
	s.must(err)
	return final
}

func TestPublisher_WaitsForTheFinalCheckpoint(t *testing.T) {
	const id = "a-00000000"
	s := newFinalStore(t)
	if _, err := s.publish(id, 1); !errors.Is(err, msg.ErrResultMissing) {
		t.Errorf("without the member's part: %v", err)
	}
	s.must(s.Remove(t.Context(), s.storePart(id)))
	if _, err := s.publish(id, 2); !errors.Is(err, msg.ErrResultMissing) {
		t.Errorf("without the model: %v", err)
	}
	first := s.succeed(id, 3)
	again, err := s.publish(id, 4) // as a new leader does
	s.must(err)
	if *again != *first || first.Bytes != int64(len("weights")) {
		t.Errorf("published %+v, and then %+v", first, again)
	}
}
