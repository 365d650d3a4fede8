package main

import (
	"os"
	"runtime"
	"strings"
	"testing"
)

func TestKeeper_UsesFewCoresOfALargeHost(t *testing.T) {
	// The driver runs in this process, and caps a keeper's GOMAXPROCS if its own is large. That saves the keeper memory.
	previous := runtime.GOMAXPROCS(192)
	defer runtime.GOMAXPROCS(previous)
	t.Setenv("GODEBUG", "schedtrace=50")
	l := newLab(t)
	taskConfig := l.task("serve", "")
	l.startGang(taskConfig, "wait")
	eventually(t, "the keeper's runtime reports 16 cores", func() bool {
		log, _ := os.ReadFile(l.dir(taskConfig.ID).KeeperLog())
		return strings.Contains(string(log), " gomaxprocs=16 ")
	})
}
