package main

import (
	"errors"
	"os"
	"path/filepath"
	"syscall"
	"testing"

	"golang.org/x/sys/unix"

	"github.com/gangd/gangd/internal/node/link/linkpb"
)

// No driver samples the disk in this test. That simulates a rank that fails between two samples.
func TestDiskPressure_KeeperReportsItBeforeAFailure(t *testing.T) {
	for file, offender := range map[string]bool{"alloc/member/local/output/sea-1-1/large": true, "foreign": false} {
		t.Run(filepath.Base(file), func(t *testing.T) {
			l := newLab(t)
			disk := t.TempDir()
			if err := unix.Mount("tmpfs", disk, "tmpfs", 0, "size=16m"); err != nil {
				t.Fatal(err)
			}
			t.Cleanup(func() { _ = unix.Unmount(disk, unix.MNT_DETACH) })
			c := l.task("serve", "")
			c.AllocDir = filepath.Join(disk, "alloc")
			c.Env["NOMAD_META_gangd_disk_mib"] = "10"
			if err := os.MkdirAll(filepath.Join(c.AllocDir, "member", "local"), 0o777); err != nil {
				t.Fatal(err)
			}
			l.startGang(c, "wait")
			if err := os.WriteFile(filepath.Join(disk, file), make([]byte, 17<<20), 0o600); !errors.Is(err, syscall.ENOSPC) {
				t.Fatalf("filling the disk: %v", err)
			}
			if err := syscall.Kill(l.pids(c.ID)[0], syscall.SIGKILL); err != nil {
				t.Fatal(err)
			}
			l.awaitReport("the Closed report", isClosed)
			first := l.findReport(func(r *linkpb.KeeperReport) bool {
				return r.GetDiskPressure() != nil || r.GetError() != nil || isRankExit(r) || isEnded(r)
			})
			if p := first.GetDiskPressure(); p == nil || p.GetOffender() != offender {
				t.Errorf("the first report of the failure is %v", first)
			}
			if kept := l.findReport(isEnded).GetEnded().GetUploading(); kept != offender {
				t.Errorf("Ended.Uploading = %t, want true only for the offending lane", kept)
			}
		})
	}
}
