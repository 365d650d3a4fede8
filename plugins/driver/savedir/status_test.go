package savedir

import (
	"strings"
	"testing"
	"time"

	"github.com/gangd/gangd/internal/gang"
	"github.com/gangd/gangd/plugins/driver/process"
)

func TestStatus_AnswerToASignal(t *testing.T) {
	const first = "-"
	for name, c := range map[string]struct {
		previous, written string
		workers           int
		waits             bool
		linger            time.Duration
	}{
		"first save":              {first, "state", 1, false, lingerFirstSave},
		"perhaps a slow rank":     {first, "", 1, false, lingerMissingFiles},
		"perhaps a slow worker":   {first, "state0", 2, false, lingerMissingFiles},
		"rank that never writes":  {"", "", 1, false, 0},
		"same files as before":    {"s1/model s1/optim", "s2/model s2/optim", 1, false, 0},
		"fewer files than before": {"config model", "model", 1, false, lingerMissingFiles},
		"half of a directory":     {"s1/model s1/optim", "s2/model", 1, true, 0},
		"slow rank":               {"state", "state.tmp", 1, true, 0},
		"slow worker":             {"state0 state1", "state0", 2, true, 0},
		"metadata is missing":     {first, "s/__0_0.distcp s/.metadata.tmp", 1, true, 0},
	} {
		g := newGang(t, gang.CheckpointOptions{}, 2, 1)
		if c.previous != first {
			g.save(c.workers, c.previous)
		}
		g.begin(c.workers)
		g.write(0, c.written)
		g.settle()
		if s := g.dirs[0].Status(false); (s.Waiting != "") != c.waits || !c.waits && s.Linger != c.linger*time.Second {
			t.Errorf("%s: got %+v", name, s)
		}
	}
}

func TestStatus_OwnSaves(t *testing.T) {
	for name, c := range map[string]struct {
		saves   []string // "|" commits a checkpoint, and ">" also resumes from it
		waiting string
		idle    bool
	}{
		"nothing yet":                    {nil, "", true},
		"only logs":                      {[]string{"train.log runs/events.out.tfevents.1 logs/version_0/metrics.csv wandb/run/x a.lock"}, "", true},
		"nothing since the checkpoint":   {[]string{"c-1/a", "|"}, "", true},
		"nothing since the resume":       {[]string{"c-1/a c-1/b", "c-2/a", ">"}, "", true},
		"temporary file":                 {[]string{"c-1/a", "|", "last.tmp"}, "", false},
		"complete directory":             {[]string{"c-1/a c-1/b", "c-2/a c-2/b"}, "", false},
		"half-written directory":         {[]string{"c-9/a c-9/b", "c-10/a"}, "c-10 is incomplete: it has no file like c-9/b", false},
		"half-written after a resume":    {[]string{"c-9/a c-9/b", ">", "c-10/a"}, "c-10 is incomplete", false},
		"empty directory":                {[]string{"c-1/a", "|", "c-2/"}, "c-2 is incomplete", false},
		"a worker's file is missing":     {[]string{"c-1/rng0 c-1/rng1", "c-2/rng0"}, "no file like c-1/rng1", false},
		"saves have become smaller":      {[]string{"c-1/a c-1/b", "c-2/a", "c-3/a"}, "", false},
		"another kind of save":           {[]string{"c-1/a c-1/b", "c-2/z"}, "", false},
		"directories of one save":        {[]string{"shard-0/a shard-0/index shard-1/a"}, "", false},
		"late part of one save":          {[]string{"c-1/shard-0/a c-1/shard-0/index", "c-1/shard-1/a"}, "", false},
		"abandoned distributed save":     {[]string{"c-1/0.distcp", "c-2/0.distcp c-2/.metadata"}, "", false},
		"wrote once, at its start":       {[]string{"hostname", "|"}, "", true},
		"regular writer has not written": {[]string{"c-1/a", "|", "c-2/a", ">"}, "no new file", true},
	} {
		g := newGang(t, layout(gang.LayoutMerged), 1, 2)
		for _, files := range c.saves {
			if files != "|" && files != ">" {
				g.write(0, files)
				g.settle()
			} else if g.save(0); files == ">" {
				must(t, g.start(1, 2))
			} else {
				g.begin(0)
			}
		}
		g.begin(0)
		if s := g.dirs[0].Status(false); !strings.Contains(s.Waiting, c.waiting) || (s.Waiting == "") != (c.waiting == "") || s.Idle != c.idle {
			t.Errorf("%s: got %+v", name, s)
		}
	}
}

func TestStatus_UncommittedSaveIsCollectedAgain(t *testing.T) {
	g := newGang(t, layout(gang.LayoutMerged), 1, 1)
	g.write(0, "last.ckpt")
	g.begin(0)
	_, err := g.upload(g.snapshot(0))
	must(t, err)
	if g.begin(0); !g.dirs[0].Written() {
		t.Error("the save counts as collected, although another member may have failed")
	}
}

func TestBusy_UntilQuietAndClosed(t *testing.T) {
	g := newGang(t, gang.CheckpointOptions{}, 1, 1)
	g.write(0, "state")
	d := g.dirs[0]
	_, err := d.Scan(g.now)
	must(t, err)
	busy := func(after time.Duration, open bool) bool {
		return d.Busy(g.now.Add(after), func(process.FileID) bool { return open }) != ""
	}
	if recent, open, done := busy(time.Second/2, false), busy(time.Hour, true), busy(time.Second, false); !recent || !open || done {
		t.Errorf("busy: recent %t, open %t, done %t", recent, open, done)
	}
}
