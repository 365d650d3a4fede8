package main

import (
	"errors"
	"os"
	"os/exec"
	"path/filepath"
	"testing"

	"github.com/hashicorp/go-hclog"

	"github.com/gangd/gangd/internal/gang"
	"github.com/gangd/gangd/internal/node/link/linkpb"
	"github.com/gangd/gangd/internal/nomad/plugin"
	"github.com/gangd/gangd/internal/store/blob"
	"github.com/gangd/gangd/internal/store/partial"
	"github.com/gangd/gangd/plugins/driver/spool"
)

// The lane ends, and Nomad removes its allocation, before any upload has begun.
func TestPartialOutput_OutlivesItsLane(t *testing.T) {
	for name, end := range map[string]func(l *lab) bool{
		"cancelled": func(l *lab) bool {
			l.cancel()
			return l.await("the end", isEnded).GetEnded().GetPartialOutput()
		},
		"yielded": func(l *lab) bool {
			l.order(&linkpb.KeeperOrder{Order: &linkpb.KeeperOrder_Yield{Yield: &linkpb.Yield{Gang: "sea-1", Attempt: 1}}})
			return l.await("the end", isEnded).GetEnded().GetPartialOutput()
		},
		"keeper killed": nil,
	} {
		t.Run(name, func(t *testing.T) {
			l := newLab(t)
			c := l.task("serve", "")
			l.running(c, "wait")
			if err := os.WriteFile(filepath.Join(c.AllocDir, "member/local/output/sea-1-1/model"), []byte("weights"), 0o600); err != nil {
				t.Fatal(err)
			}
			if end != nil && !end(l) {
				t.Error("the keeper reported no partial output")
			}
			l.destroy(c.ID)
			store, err := blob.Open(t.Context(), "file://"+l.blobDir)
			if err := errors.Join(err, os.RemoveAll(c.AllocDir)); err != nil {
				t.Fatal(err)
			}
			defer store.Close()
			if !spool.Pending(l.stateDir) {
				t.Error("no upload is pending")
			}
			pending := make(chan bool, 2)
			report := func() { pending <- spool.Pending(l.stateDir) }
			go spool.Serve(t.Context(), l.stateDir, partial.Limits{MaxBytes: 1 << 20, Timeout: patience}, report, hclog.NewNullLogger())
			eventually(t, "the spool is empty", func() bool {
				left, err := os.ReadDir(filepath.Join(l.stateDir, "partial-output"))
				return err == nil && len(left) == 0 && len(pending) == 2
			})
			if before, after := <-pending, <-pending; !before || after {
				t.Errorf("pending before the upload: %t, after it: %t", before, after)
			}
			got, err := partial.Reader{Store: store}.List(t.Context(), &gang.Record{ID: "sea-1"}, 0)
			if err != nil || len(got.Parts) != 1 || got.Warnings != nil || got.UploadingUntil != 0 {
				t.Fatalf("got %+v, %v", got, err)
			}
			if model, err := exec.Command("tar", "-xOf", filepath.Join(l.blobDir, got.Parts[0].Key), "model").Output(); string(model) != "weights" {
				t.Errorf("the archive holds %q, %v", model, err)
			}
		})
	}
}

func TestPartialOutput_IsUploadedAfterAReboot(t *testing.T) {
	l := newLab(t)
	c := l.task("serve", "")
	l.running(c, "wait")
	err := os.WriteFile(filepath.Join(c.AllocDir, "member/local/output/sea-1-1/model"), []byte("weights"), 0o600)
	l.destroy(c.ID)
	if err := errors.Join(err, os.RemoveAll(l.stateDir)); err != nil {
		t.Fatal(err)
	}
	go l.driver.Fingerprint(t.Context(), func(plugin.Fingerprint) {})
	eventually(t, "the upload", func() bool {
		_, err := os.Stat(filepath.Join(l.blobDir, gang.ResultPrefix("sea-1"), "partial/1-0.json"))
		return err == nil && !spool.Pending(l.stateDir)
	})
}
