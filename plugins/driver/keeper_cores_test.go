package main

import (
	"os"
	"runtime"
	"strings"
	"testing"
)

func TestKeeper_UsesFewCoresOfALargeHost(t *testing.T) {
	defer runtime.GOMAXPROCS(runtime.GOMAXPROCS(192))
	t.Setenv("GODEBUG", "schedtrace=50")
	l := newLab(t)
	c := l.task("serve", "")
	l.startGang(c, "wait")
	eventually(t, "the keeper's runtime reports 16 cores", func() bool {
		log, _ := os.ReadFile(l.dir(c.ID).KeeperLog())
		return strings.Contains(string(log), " gomaxprocs=16 ")
	})
}
