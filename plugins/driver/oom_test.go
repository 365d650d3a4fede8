package main

import (
	"strings"
	"testing"
)

// A launcher such as torchrun survives the OOM kill of its worker, and exits with a plain code.
func TestLane_ReportsOOMKillBelowALauncher(t *testing.T) {
	l := newLab(t)
	c := l.wrappedScriptTask("hog", `dd if=/dev/zero of=/dev/null bs=512M count=1; exit 1`)
	c.Resources.MemoryMiB = 64
	l.startGang(c, "")
	k, err := l.dir(c.ID).Keeper()
	if err != nil {
		t.Fatal(err)
	}
	limited := k.Group.Memory != "" // without a memory cgroup, the same exit must not be reported as an OOM kill
	if ended := l.awaitReport("the Ended report", isEnded).GetEnded(); strings.Contains(ended.Message, "out of memory") != limited {
		t.Errorf("memory limited: %t; unexpected Ended report: %v", limited, ended)
	}
	t.Logf("memory cgroup: %q", k.Group.Memory)
}
