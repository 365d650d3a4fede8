package keeper

import (
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/gangd/gangd/internal/gang"
	"github.com/gangd/gangd/internal/node/link/linkpb"
	"github.com/gangd/gangd/internal/node/runner"
	"github.com/gangd/gangd/internal/store/blob"
	"github.com/gangd/gangd/internal/store/checkpoint"
	"github.com/gangd/gangd/plugins/driver/keeper/machine"
	"github.com/gangd/gangd/plugins/driver/lane"
)

// resumingLane returns the lane of ranks 2 and 3 of 4, and a run that resumes from a
// checkpoint with one byte for each of savedRanks.
func resumingLane(t *testing.T, savedRanks int) (*ranks, *linkpb.Run) {
	t.Helper()
	m := checkpoint.Manifest{Gang: "sea-1", Saved: gang.Saved{Attempt: 1, Step: 7}}
	run := &linkpb.Run{Gang: "sea-1", Attempt: 2, FirstRank: 2, World: 4, Member: 1}
	run.BlobUrl, run.Resume = "file://"+t.TempDir(), m.Point().Key()
	store, err := blob.Open(t.Context(), run.BlobUrl)
	if err != nil {
		t.Fatal(err)
	}
	defer store.Close()
	for rank := range savedRanks {
		shard, err := checkpoint.Put(t.Context(), store, m.Point(), rank, strings.NewReader(fmt.Sprint(rank)))
		if err != nil {
			t.Fatal(err)
		}
		m.Shards = append(m.Shards, shard)
	}
	if err := checkpoint.Commit(t.Context(), store, m); err != nil {
		t.Fatal(err)
	}
	return &ranks{cfg: lane.Config{TaskDir: t.TempDir(), GPUs: make([]lane.GPU, 2)}}, run
}

func TestLaneDownloadsOnlyNeededShards(t *testing.T) {
	for _, c := range []struct {
		declared   runner.ShardSelection
		savedRanks int
		want       string
	}{
		{"", 4, "0123"},
		{"unknown", 4, "0123"},
		{runner.OwnShards, 4, "23"},
		{runner.OwnShards, 6, "012345"},
		{runner.AnyShard, 4, "2"},
		{runner.AnyShard, 1, "0"},
	} {
		r, run := resumingLane(t, c.savedRanks)
		f, err := r.restore(t.Context(), machine.Dispatch{Run: run, Shards: c.declared})
		if err != nil {
			t.Fatal(err)
		}
		var got []byte
		for _, shard := range f.resume(r.cfg.TaskDir).Shards {
			content, err := shard.Read()
			if err != nil {
				t.Fatal(err)
			}
			got = append(got, content...)
		}
		if string(got) != c.want || r.downloadedBytes.Load() != int64(len(c.want)) {
			t.Errorf("%+v: got shards %s, downloaded %d bytes", c, got, r.downloadedBytes.Load())
		}
	}
}

func TestPrefetchIsReusedAndDiscarded(t *testing.T) {
	r, run := resumingLane(t, 4)
	r.download(t.Context(), machine.Dispatch{Run: run})
	f, err := r.download(t.Context(), machine.Dispatch{Run: run}).wait()
	if err != nil || r.downloadedBytes.Load() != 4 {
		t.Fatalf("downloaded %d bytes: %v", r.downloadedBytes.Load(), err)
	}
	<-r.download(t.Context(), machine.Dispatch{Run: &linkpb.Run{Gang: "other", Attempt: 1}}).done
	if _, err := os.Stat(filepath.Join(r.cfg.TaskDir, f.dir)); !errors.Is(err, os.ErrNotExist) {
		t.Errorf("the next gang can see the checkpoint: %v", err)
	}
}

func TestCheckpointOfAnotherModelIsNotDownloaded(t *testing.T) {
	r, run := resumingLane(t, 4)
	if _, err := r.restore(t.Context(), machine.Dispatch{Run: run, Model: "other"}); !errors.Is(err, checkpoint.ErrUnusable) || r.downloadedBytes.Load() != 0 {
		t.Errorf("downloaded %d bytes: %v", r.downloadedBytes.Load(), err)
	}
}
