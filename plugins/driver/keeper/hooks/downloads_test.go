package hooks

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
)

// resumingLane returns the lane of ranks 2 and 3 of 4, and a run that resumes from a
// checkpoint with one byte for each of savedRanks.
func resumingLane(t *testing.T, savedRanks int) (testLane, *linkpb.Run) {
	t.Helper()
	m := checkpoint.Manifest{Gang: "sea-1", Saved: gang.Saved{Attempt: 1, Step: 7}}
	run := &linkpb.Run{Gang: "sea-1", Attempt: 2, FirstRank: 2, World: 4, Member: 1}
	run.BlobUrl = "file://" + t.TempDir()
	run.Resume = m.Point().Key()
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
	return newTestLane(t), run
}

func TestDownloads_FetchOnlyNeededShards(t *testing.T) {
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
		l, run := resumingLane(t, c.savedRanks)
		var got []byte
		for _, shard := range l.order(t, machine.Dispatch{Run: run, Shards: c.declared}).Resume.Shards {
			content, err := shard.Read()
			if err != nil {
				t.Fatal(err)
			}
			got = append(got, content...)
		}
		if string(got) != c.want || l.downloads.Bytes() != int64(len(c.want)) {
			t.Errorf("%+v: got shards %s, downloaded %d bytes", c, got, l.downloads.Bytes())
		}
	}
}

func TestPrefetch_IsReusedAndDiscarded(t *testing.T) {
	l, run := resumingLane(t, 4)
	l.downloads.Prefetch(t.Context(), machine.Prefetch{Run: run}, l.Latest().Task())
	shard := l.order(t, machine.Dispatch{Run: run}).Resume.Shards[0]
	if l.downloads.Bytes() != 4 {
		t.Fatalf("downloaded %d bytes, want 4", l.downloads.Bytes())
	}
	l.order(t, machine.Dispatch{Run: &linkpb.Run{Gang: "other", Attempt: 1}})
	if _, err := os.Stat(filepath.Dir(shard.Path)); !errors.Is(err, os.ErrNotExist) {
		t.Errorf("the next gang can see the checkpoint: %v", err)
	}
}

func TestDownloads_SkipACheckpointOfAnotherModel(t *testing.T) {
	l, run := resumingLane(t, 4)
	if _, err := l.PrepareRun(t.Context(), machine.Dispatch{Run: run, Model: "other"}); !errors.Is(err, checkpoint.ErrUnusable) || l.downloads.Bytes() != 0 {
		t.Errorf("downloaded %d bytes with error %v, want no download and ErrUnusable", l.downloads.Bytes(), err)
	}
}
