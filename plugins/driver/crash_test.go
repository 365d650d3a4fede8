package main

import (
	"os"
	"regexp"
	"strings"
	"syscall"
	"testing"
)

// The Go runtime handles SIGABRT like a panic: it prints the cause and a stack trace, and exits.
func TestKeeperCrash_IsReportedAndItsTraceOutlivesTheLane(t *testing.T) {
	l := newLab(t)
	c := l.task("parent", "")
	l.startGang(c, "wait")
	k, err := l.dir(c.ID).Keeper()
	if err != nil {
		t.Fatal(err)
	}
	if err := k.Signal(syscall.SIGABRT); err != nil {
		t.Fatal(err)
	}

	exit := l.wait(c.ID)
	match := regexp.MustCompile(`^keeper crashed: SIGABRT: abort; the stack trace is in (\S+) on the node$`).FindStringSubmatch(exit.Message)
	if match == nil || exit.Code == 0 {
		t.Fatalf("unexpected task exit: %+v", exit)
	}
	l.destroy(c.ID)

	report, err := os.ReadFile(match[1])
	if err != nil || !strings.Contains(string(report), "keeper.(*keeper).loop") {
		t.Fatalf("the report is %q, %v", report, err)
	}
	info, err := os.Stat(match[1])
	if err != nil || info.Mode() != 0o600 {
		t.Errorf("other users may read the report: %v, %v", info, err)
	}
}
