package main

import (
	"bytes"
	"errors"
	"os"
	"testing"
	"time"

	"github.com/gangd/gangd/internal/node/link/linkpb"
	"github.com/gangd/gangd/internal/store/blob"
)

func TestInputs_WaitForUnmountedStore(t *testing.T) {
	check := func(err error) {
		t.Helper()
		if err != nil {
			t.Fatal(err)
		}
	}
	l := newLab(t)
	id, err := blob.Identify(t.Context(), "file://"+l.blobDir)
	check(err)
	url := blob.WithID("file://"+l.blobDir, id)
	store, err := blob.Open(t.Context(), url)
	check(err)
	defer store.Close()
	input, err := store.PutContent(t.Context(), "inputs/v/", bytes.NewReader([]byte("pixels")), ".png", "image/png")
	check(errors.Join(err, os.Rename(l.blobDir, l.blobDir+".away")))

	l.start(l.task("serve", ""))
	l.admit(time.Minute)
	l.awaitReport("the Ready report", isReady)
	l.order(&linkpb.KeeperOrder{Order: &linkpb.KeeperOrder_Run{Run: &linkpb.Run{
		Gang: "sea-1", Attempt: 1, World: 2, Peers: []string{"127.0.0.1", "127.0.0.1"}, Params: []byte(`{"do":"return"}`), BlobUrl: url,
		Inputs: map[string]*linkpb.Artifact{"image": {Key: input.Key, Sha256: input.SHA256, Bytes: input.Bytes}},
	}}})
	l.awaitReport("a StoreWait report", func(r *linkpb.KeeperReport) bool { return r.GetStoreWait().GetError() != "" })
	check(os.Rename(l.blobDir+".away", l.blobDir)) // fails if the keeper has created a second store
	if ended := l.awaitReport("the Ended report", isEnded).GetEnded(); ended.Outcome != linkpb.Outcome_OUTCOME_SUCCEEDED {
		t.Errorf("unexpected Ended report: %v", ended)
	}
}
