package savedir

import (
	"strings"
	"testing"

	"github.com/gangd/gangd/internal/gang"
	"github.com/gangd/gangd/internal/store/checkpoint"
)

func TestMerge_ShardsGetTheirOwnFilesBack(t *testing.T) {
	g := newGang(t, withLayout(gang.LayoutMerged), 3, 1)
	g.preferOwn = true
	contents := func() (all [3]string) {
		for rank := range all {
			all[rank] = g.read(rank, "state") + " " + g.read(rank, "best")
		}
		return all
	}
	for range 3 {
		g.save(0, "state best", "state best", "state best")
		want := contents()
		must(t, g.start(3, 1))
		if got := contents(); got != want || !strings.Contains(g.warning, "its own") {
			t.Fatalf("attempt %d: got %q, want %q; warning: %s", g.attempt, got, want, g.warning)
		}
	}
}

func TestMerge_WarnsIfAllGetOneVersion(t *testing.T) {
	for name, c := range map[string]struct {
		saves            [][]string
		members          int
		preferOwn, warns bool
	}{
		"shared directory":  {[][]string{{"state", "state"}}, 2, false, true},
		"more members":      {[][]string{{"state", "state"}}, 3, true, true},
		"fewer members":     {[][]string{{"state", "state"}}, 1, true, true},
		"replaced later":    {[][]string{{"state", "state"}, {"state"}}, 2, true, true},
		"beside own files":  {[][]string{{"state rng", "state rng"}, {"state rng", "rng"}}, 2, true, true},
		"only logs collide": {[][]string{{"state train.log .heartbeat", "rng1 train.log .heartbeat"}}, 2, false, false},
	} {
		t.Run(name, func(t *testing.T) {
			g := newGang(t, withLayout(gang.LayoutMerged), 2, 1)
			g.preferOwn = c.preferOwn
			for _, files := range c.saves {
				g.save(0, files...)
			}
			must(t, g.start(c.members, 1))
			first := g.read(0, "state")
			last := g.read(c.members-1, "state")
			if first != last || strings.Contains(g.warning, "the latest") != c.warns || strings.Contains(g.warning, "per_rank") != c.warns {
				t.Errorf("got %q and %q with the warning %q", first, last, g.warning)
			}
		})
	}
}

// If the ranks are independent, a rank that loads the highest step, or that had not saved yet, would continue another
// rank's work.
func TestMerge_WarnsAJobOfOthersFiles(t *testing.T) {
	for _, files := range [][]string{{"step-12", "step-10"}, {"state", ""}, {"alone"}} {
		g := newGang(t, withLayout(gang.LayoutMerged), len(files), 1)
		g.preferOwn = true
		g.save(0, files...)
		must(t, g.start(len(files), 1))
		if strings.Contains(g.warning, "per_rank") != (len(files) > 1) {
			t.Errorf("%q: the warning is %q", files, g.warning)
		}
	}
}

func TestMerge_NoWarningIfChosen(t *testing.T) {
	trees := []checkpoint.Tree{{Merged: true}, {Merged: true}}
	files := []checkpoint.File{{Path: "state"}, {Path: "state", Rank: 1}}
	files[0].SHA256 = "a"
	files[1].SHA256 = "b"
	for _, chosen := range []bool{false, true} {
		if _, warning := (Member{World: 2, ChoseMerged: chosen}).mergedView(trees, files); (warning == "") != chosen {
			t.Errorf("chosen %v: the warning is %q", chosen, warning)
		}
	}
}

func TestMerge_NoWarningForIdenticalFiles(t *testing.T) {
	trees := []checkpoint.Tree{{Merged: true}, {Merged: true}}
	files := []checkpoint.File{{Path: "step"}, {Path: "step", Rank: 1}}
	files[0].SHA256 = "a"
	files[1].SHA256 = "a"
	if view, warning := (Member{World: 2, PreferOwn: true, MaybeIndependent: true}).mergedView(trees, files); len(view) != 1 || warning != "" {
		t.Errorf("got %v with the warning %q", view, warning)
	}
}
