package savedir

import (
	"os"
	"slices"
	"testing"

	"github.com/gangd/gangd/internal/gang"
	"github.com/gangd/gangd/internal/store/checkpoint"
)

func TestDetectBackground_ContinuousWrites(t *testing.T) {
	replace := func(g *testGang) {
		g.write(0, ".state")
		must(g, os.Rename(g.path(0, ".state"), g.path(0, "state")))
	}
	for name, c := range map[string]struct {
		write           func(*testGang)
		onlyRank, saved bool
	}{
		"metrics and a heartbeat":    {func(g *testGang) { g.write(0, "logs/loss.txt .heartbeat") }, false, true},
		"metrics beside the save":    {func(g *testGang) { g.write(0, "history.jsonl") }, false, true},
		"state of the only rank":     {replace, true, true},
		"state of one of many ranks": {replace, false, false},
		"state overwritten in place": {func(g *testGang) { g.write(0, "state") }, true, false},
		"long save":                  {func(g *testGang) { g.writes += maxLogGrowth / 4; g.write(0, "step-1/model") }, true, false},
	} {
		t.Run(name, func(t *testing.T) {
			g := newGang(t, gang.CheckpointOptions{}, 1, 1)
			d := g.dirs[0]
			settles := func(beforeScan func()) bool {
				for range 30 {
					c.write(g)
					beforeScan()
					g.now = g.now.Add(d.settings.Settle / 5)
					_, err := d.Scan(g.now)
					must(t, err)
				}
				return d.BusyReason(g.now, noneOpen) == ""
			}
			for range 2 {
				d.Begin(g.step)
				if got := settles(func() { d.DetectBackground(c.onlyRank) }); got != c.saved {
					t.Fatalf("settled before the signal: %t", got)
				} else if !got {
					return
				}
				d.MarkRequested(1)
				replace(g)
				if !settles(func() {}) || !d.Written() {
					t.Fatal("the save did not settle")
				}
				c.write(g)
				s := g.snapshot(0)
				c.write(g)
				tree, err := g.upload(s)
				if err != nil || !slices.ContainsFunc(tree.Files, func(f checkpoint.File) bool { return f.Path == "state" }) {
					t.Errorf("saved %v: %v", tree.Files, err)
				}
			}
		})
	}
}

// Without a signal, any other file that grows may be a save.
func TestDetectLogs_ExemptsOnlyText(t *testing.T) {
	for name, want := range map[string]bool{"history.jsonl": true, "runs/loss.csv": true, "step-1/model": false, "state": false} {
		g := newGang(t, gang.CheckpointOptions{}, 1, 1)
		d := g.dirs[0]
		for range 30 {
			g.write(0, name)
			d.DetectLogs()
			g.now = g.now.Add(d.settings.Settle / 5)
			_, err := d.Scan(g.now)
			must(t, err)
		}
		if settled := d.BusyReason(g.now, noneOpen) == ""; settled != want {
			t.Errorf("%s keeps growing, and the directory has settled: %t", name, settled)
		}

		g.writes += maxLogGrowth // the file becomes larger than a log could be after so short a time
		g.write(0, name)
		for range 2 {
			_, err := d.Scan(g.now)
			must(t, err)
			d.DetectLogs()
			g.now = g.now.Add(2 * d.settings.Settle)
		}
		if !d.Written() {
			t.Errorf("%s has stopped growing, but does not count as a save", name)
		}
	}
}
