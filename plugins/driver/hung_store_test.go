package main

import (
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/gangd/gangd/internal/node/link/linkpb"
	"github.com/gangd/gangd/internal/store/blob"
	"github.com/gangd/gangd/internal/store/blob/blobtest"
	"github.com/gangd/gangd/plugins/driver/spool"
)

func TestHungStore_LaneClosesAndUploadsItsLogLater(t *testing.T) {
	l := newLab(t)
	id, err := blob.Identify(t.Context(), "file://"+l.blobDir)
	if err != nil {
		t.Fatal(err)
	}
	resume := blobtest.Hang(t, l.blobDir)
	c := l.task("serve", "")
	run := &linkpb.Run{
		Gang: "sea-1", Attempt: 1, World: 2, Peers: []string{"127.0.0.1", "127.0.0.1"}, Params: []byte(`{"do":"crash"}`),
		BlobUrl: blob.WithID("file://"+l.blobDir, id), LogPrefix: "logs/",
	}
	l.openFor(c, run)
	l.awaitReport("the Ready report", isReady)
	l.order(&linkpb.KeeperOrder{Order: &linkpb.KeeperOrder_Run{Run: run}})
	l.awaitReport("the Closed report", isClosed)
	l.wait(c.ID)
	l.destroy(c.ID)
	if !spool.HasPendingUploads(l.stateDir) {
		t.Fatal("no upload is pending")
	}

	resume()
	l.drainSpool()
	var log []byte
	segments, err := filepath.Glob(filepath.Join(l.blobDir, "logs/0000.*"))
	for _, segment := range segments {
		content, _ := os.ReadFile(segment)
		log = append(log, content...)
	}
	if !strings.Contains(string(log), "it makes no sense") || !strings.HasSuffix(string(log), " end \n") {
		t.Errorf("the log is %q: %v", log, err)
	}
}
