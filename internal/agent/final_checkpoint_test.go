package agent

import (
	"crypto/sha256"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/gangd/gangd/internal/coordinator/msg"
	"github.com/gangd/gangd/internal/gang"
	"github.com/gangd/gangd/internal/store/blob"
	"github.com/gangd/gangd/internal/store/checkpoint"
)

// resultStore is a blob store with helpers that store and publish the results of single-rank gangs.
type resultStore struct {
	*blob.Store
	t *testing.T
}

func newResultStore(t *testing.T) resultStore {
	store, err := blob.Open(t.Context(), "file://"+t.TempDir())
	s := resultStore{store, t}
	s.must(err)
	t.Cleanup(func() { store.Close() })
	return s
}

func (s resultStore) must(err error) {
	s.t.Helper()
	if err != nil {
		s.t.Fatal(err)
	}
}

// storePart stores a final checkpoint part as a node would, and returns the key of the model's content.
func (s resultStore) storePart(id gang.ID) string {
	weights := []byte("weights")
	path := filepath.Join(s.t.TempDir(), "model")
	s.must(os.WriteFile(path, weights, 0o644))
	tree := checkpoint.Tree{Files: []checkpoint.File{{Path: "model"}}}
	plan := checkpoint.PartPlan{Ranks: 1, World: 1, Dirs: map[int]checkpoint.PlannedDir{0: {Tree: tree}}}
	point := checkpoint.FinalPoint(id, 1)
	s.must(plan.PutFinal(s.t.Context(), s.Store, point, 0, func(int, string) (*os.File, error) { return os.Open(path) }))
	return strings.Replace(point.Key(), "manifest.json", fmt.Sprintf("%x.state", sha256.Sum256(weights)), 1)
}

func (s resultStore) publish(id gang.ID, until int64) (*gang.FinalCheckpoint, error) {
	m := msg.Manifest{Gang: id, Attempt: 1, Final: &gang.FinalCheckpoint{Attempt: 1, Until: until}, FinalMembers: []int{0}}
	published, err := publisher{s.Store}.Publish(s.t.Context(), "gangs/"+string(id)+".json", m)
	return published.Final, err
}

func (s resultStore) succeed(id gang.ID, until int64) *gang.FinalCheckpoint {
	s.storePart(id)
	final, err := s.publish(id, until)
	s.must(err)
	return final
}

func TestPublisher_WaitsForTheFinalCheckpoint(t *testing.T) {
	const id = "a-00000000"
	s := newResultStore(t)
	if _, err := s.publish(id, 1); !errors.Is(err, msg.ErrResultMissing) {
		t.Errorf("Publish without the member's part = %v, want ErrResultMissing", err)
	}
	s.must(s.Remove(t.Context(), s.storePart(id)))
	if _, err := s.publish(id, 2); !errors.Is(err, msg.ErrResultMissing) {
		t.Errorf("Publish without the model = %v, want ErrResultMissing", err)
	}
	first := s.succeed(id, 3)
	again, err := s.publish(id, 4) // publish again, as a new leader does
	s.must(err)
	if *again != *first || first.Bytes != int64(len("weights")) {
		t.Errorf("published %+v, and then %+v", first, again)
	}
}
