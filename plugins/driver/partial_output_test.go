package main

import (
	"errors"
	"os"
	"path/filepath"
	"testing"

	"github.com/gangd/gangd/internal/gang"
	"github.com/gangd/gangd/internal/node/link/linkpb"
	"github.com/gangd/gangd/internal/nomad/plugin"
	"github.com/gangd/gangd/internal/store/delivery/deliverytest"
	"github.com/gangd/gangd/plugins/driver/spool"
)

// The lane ends, and Nomad removes its allocation, before any upload has begun.
func TestPartialOutput_OutlivesItsLane(t *testing.T) {
	for name, end := range map[string]func(l *lab) bool{
		"cancelled": func(l *lab) bool {
			l.cancel()
			return l.awaitReport("the Ended report", isEnded).GetEnded().GetUploading()
		},
		"yielded": func(l *lab) bool {
			l.order(&linkpb.KeeperOrder{Order: &linkpb.KeeperOrder_Yield{Yield: &linkpb.Yield{Gang: "sea-1", Attempt: 1}}})
			return l.awaitReport("the Ended report", isEnded).GetEnded().GetUploading()
		},
		"keeper killed": nil,
	} {
		t.Run(name, func(t *testing.T) {
			l := newLab(t)
			c := l.task("serve", "")
			l.startGang(c, "wait")
			if err := os.WriteFile(filepath.Join(c.AllocDir, "member/local/output/sea-1-1/model"), []byte("weights"), 0o600); err != nil {
				t.Fatal(err)
			}
			if end != nil && !end(l) {
				t.Error("the keeper reported no partial output")
			}
			l.destroy(c.ID)
			l.must(os.RemoveAll(c.AllocDir))
			if !spool.HasPendingUploads(l.stateDir) {
				t.Error("no upload is pending")
			}
			l.requireOutput("sea-1", deliverytest.Files{"model": "weights"})
		})
	}
}

func TestPartialOutput_IsUploadedAfterAReboot(t *testing.T) {
	l := newLab(t)
	c := l.task("serve", "")
	l.startGang(c, "wait")
	err := os.WriteFile(filepath.Join(c.AllocDir, "member/local/output/sea-1-1/model"), []byte("weights"), 0o600)
	l.destroy(c.ID)
	if err := errors.Join(err, os.RemoveAll(l.stateDir)); err != nil {
		t.Fatal(err)
	}
	go l.driver.Fingerprint(t.Context(), func(plugin.Fingerprint) {})
	eventually(t, "the partial output is uploaded", func() bool {
		_, err := os.Stat(filepath.Join(l.blobDir, gang.ResultPrefix("sea-1"), "partial/1-0.json"))
		return err == nil && !spool.HasPendingUploads(l.stateDir)
	})
}
