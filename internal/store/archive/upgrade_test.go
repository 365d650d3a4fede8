package archive

import (
	"os"
	"testing"

	"github.com/gangd/gangd/internal/gang"
	"github.com/gangd/gangd/internal/gang/ganginfo"
	"github.com/gangd/gangd/internal/video"
)

func TestRead_RemovesOtherGangsFromReasons(t *testing.T) {
	const want = "preempted, to make room for another gang (tier interactive, 8 GPUs)"
	a := openArchive(t)
	g := newFinishedGang("sea", "alice", noon)
	g.Why = "preempted, to make room for gang theirs-00000000 (tier interactive, 8 GPUs)" // as 0.1 stored it
	g.Attempts = []gang.Attempt{{N: 1, Why: g.Why}}
	check(t, a.Keep(t.Context(), g))
	found := must(a.Find(t.Context(), g.ID))
	listed := must(a.List(t.Context(), ganginfo.Selection{Limit: 1}, nil)).Gangs[0]
	for _, got := range []string{found.Why, found.Attempts[0].Why, listed.Why} {
		if got != want {
			t.Errorf("got %q, want %q", got, want)
		}
	}
}

// The archived video of each release has 8 frames in one second.
func TestRead_GivesVideosAFrameRate(t *testing.T) {
	for _, release := range []string{"6e0c557", "2957c51d"} {
		dir := t.TempDir()
		check(t, os.CopyFS(dir, os.DirFS("../../../e2e/compat/testdata/"+release+"/blob")))
		videos := &Videos{Store: openAt(t, "file://"+dir).Store}
		finishBackfill(t, videos.Indexer())
		listed := must(videos.List(t.Context(), video.ListOptions{Limit: 1}, 0)).Videos[0]
		found := must(videos.Find(t.Context(), listed.ID))
		stored := must(videos.Store.ReadRange(t.Context(), videos.collection().recordKey(string(listed.ID)), 0, -1))
		decoded := must(video.Decode(video.Key(listed.ID), stored)) // as if it were still in Consul
		for _, plan := range []video.Plan{listed.Plan, found.Plan, decoded.Plan} {
			if plan.FPS != 8 || plan.PlaySeconds() != 1 {
				t.Errorf("%s: %d fps and %g s, want 8 and 1", release, plan.FPS, plan.PlaySeconds())
			}
		}
	}
}
