package registry

import (
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/gangd/gangd/internal/fleet/catalog"
	"github.com/gangd/gangd/internal/fleet/weights"
	"github.com/gangd/gangd/internal/gang"
)

// runWithResult returns the push of a gang whose runner has left one file.
func (f *fixture) runWithResult(id gang.ID, content string) catalog.RunPush {
	result, err := f.registry.blobs.PutContent(f.t.Context(), gang.ResultPrefix(id), strings.NewReader(content), ".pt", "")
	f.must(err)
	return catalog.RunPush{Name: "clip", Path: ".", Gang: &gang.Record{ID: id, State: gang.Succeeded, Artifact: &result}}
}

// startUnattended starts a push as if its client had disconnected, and waits until it has read its file.
func (f *fixture) startUnattended(push catalog.RunPush) *runPushJob {
	t, _ := f.registry.currentTerm()
	job, err := t.runPushes.findOrStart(push)
	f.must(err)
	f.eventually("the file is read", func() bool { return job.bytes.Load() == push.Gang.Artifact.Bytes })
	return job
}

func (f *fixture) finish(push catalog.RunPush) catalog.Version {
	var status catalog.RunPushStatus
	f.eventually("the push ends", func() bool {
		var err error
		status, err = f.registry.PushFromRun(f.t.Context(), push)
		f.must(err)
		return status.Version != nil
	})
	return *status.Version
}

func TestPushFromRun_ContinuesAfterAFailoverAndOutlivesTheRun(t *testing.T) {
	f := newFixture(t)
	push := f.runWithResult("tune-00000000", "weights")
	f.startUnattended(push)
	f.failOver()
	pushed := f.finish(push)
	f.must(os.RemoveAll(filepath.Join(f.dir, gang.ResultPrefix(push.Gang.ID))))
	f.failOver()

	models, err := f.registry.List(t.Context())
	f.must(err)
	if len(models) != 1 || len(models[0].Versions) != 1 || models[0].Versions[0] != pushed || pushed.Run.Gang != push.Gang.ID {
		t.Errorf("the registry has %+v, want only %+v, with its run", models, pushed)
	}
	if piece, err := os.ReadFile(filepath.Join(f.dir, weights.PieceKey(weights.Sum([]byte("weights"))))); string(piece) != "weights" {
		t.Errorf("the version's piece is %q: %v", piece, err)
	}
}

func TestPushFromRun_AbandonedPushesMakeNoVersionAndFreeTheirSlots(t *testing.T) {
	f := newFixture(t)
	var abandoned []*runPushJob
	for i := range maxRunPushes {
		abandoned = append(abandoned, f.startUnattended(f.runWithResult(gang.ID(fmt.Sprintf("tune-%08d", i)), fmt.Sprint("weights ", i))))
	}
	next := f.runWithResult("next-00000000", "other weights")
	if status, err := f.registry.PushFromRun(t.Context(), next); err != nil || status.Waiting == "" {
		t.Fatalf("a push over the limit got %+v, %v; want it to wait", status, err)
	}
	for _, job := range abandoned {
		job.idle.Reset(time.Nanosecond)
		<-job.done
	}
	f.finish(next)
	if models, _ := f.registry.List(t.Context()); len(models[0].Versions) != 1 {
		t.Errorf("the registry has %+v, want only the version of %s", models, next.Gang.ID)
	}
}

func TestPushFromRun_AddsItsRunToAnExistingVersion(t *testing.T) {
	f := newFixture(t)
	digest := f.push("clip", "output.pt")
	f.finish(f.runWithResult("first-00000000", "output.pt"))
	f.finish(f.runWithResult("second-00000000", "output.pt"))
	models, err := f.registry.List(t.Context())
	f.must(err)
	if v := models[0].Versions; len(v) != 1 || v[0].Digest != digest || v[0].Run.Gang != "first-00000000" {
		t.Errorf("the versions are %+v, want %s from the first run", v, digest)
	}
}
