package main

import (
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/gangd/gangd/internal/node/link/linkpb"
	"github.com/gangd/gangd/internal/store/blob"
)

// A gang's input files are downloaded before its ranks get the order to run. If a file is missing, they do not get the order.
func TestInputs_AreFetchedBeforeTheRun(t *testing.T) {
	isError := func(r *linkpb.KeeperReport) bool { return r.GetError() != nil }
	isResult := func(r *linkpb.KeeperReport) bool { return r.GetResult() != nil }
	l := newLab(t)
	store, err := blob.Open(t.Context(), "file://"+l.blobDir)
	if err != nil {
		t.Fatal(err)
	}
	defer store.Close()
	image, err := store.PutContent(t.Context(), "inputs/video_1/", strings.NewReader("a picture"), "", "image/png")
	if err != nil {
		t.Fatal(err)
	}
	run := func(attempt uint32) {
		l.order(&linkpb.KeeperOrder{Order: &linkpb.KeeperOrder_Run{Run: &linkpb.Run{
			Gang: "sea-1", Attempt: attempt, World: 2, Peers: []string{"127.0.0.1", "127.0.0.1"},
			Params: []byte(`{"do":"return"}`), BlobUrl: "file://" + l.blobDir,
			Inputs: map[string]*linkpb.Artifact{"image": {Key: image.Key, Sha256: image.SHA256, Bytes: image.Bytes}},
		}}})
	}
	c := l.task("serve", "")
	l.start(c)
	l.admit(waitTimeout)
	l.awaitReport("the Ready report", isReady)
	run(1)
	artifact := l.awaitReport("the result", isResult).GetResult().Artifact
	if content, err := os.ReadFile(filepath.Join(l.blobDir, artifact.GetKey())); err != nil || string(content) != "a picture" {
		t.Errorf("the runner found %q, %v", content, err)
	}
	l.awaitReport("the Ended report", isEnded)
	if err := store.Remove(t.Context(), image.Key); err != nil {
		t.Fatal(err)
	}
	run(2)
	if e := l.awaitReport("an error", isError).GetError(); e.Class != "bad_input" || e.Retryable || !strings.Contains(e.Message, "no such object") {
		t.Errorf("unexpected error report: %v", e)
	}
	if ended := l.awaitReport("the Ended report", func(r *linkpb.KeeperReport) bool { return r.GetEnded().GetAttempt() == 2 }).GetEnded(); ended.Closing {
		t.Errorf("the lane closes: %v", ended)
	}
	if reported := l.output(c.ID); strings.Count(reported, "running sea-1") != 2 {
		t.Errorf("the ranks were ordered to run without their input file:\n%s", reported)
	}
}
