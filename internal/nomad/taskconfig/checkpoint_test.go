package taskconfig

import (
	"syscall"
	"testing"
	"time"

	"github.com/gangd/gangd/internal/gang"
)

func TestCheckpoint_GangOverridesTemplate(t *testing.T) {
	const usr1, usr2, term = syscall.SIGUSR1, syscall.SIGUSR2, syscall.SIGTERM
	for name, c := range map[string]struct {
		template Config
		options  gang.CheckpointOptions
		want     Checkpoint
	}{
		"a default stop signal follows the gang's signal": {Config{}, gang.CheckpointOptions{Signal: "SIGUSR2"}, Checkpoint{usr2, usr2, term, 1 << usr2, time.Second, gang.LayoutAuto, "", false, ""}},
		"an explicit stop signal is kept":                 {Config{StopSignal: "SIGTERM"}, gang.CheckpointOptions{Signal: "none"}, Checkpoint{0, term, 0, 1 << term, time.Second, gang.LayoutAuto, "", false, ""}},
		"all other options": {
			Config{CheckpointKeep: "newest"}, gang.CheckpointOptions{StopSignal: "none", Settle: time.Minute, Layout: "merged", Keep: "all"},
			Checkpoint{usr1, 0, 0, 0, time.Minute, gang.LayoutMerged, "", false, ""},
		},
		"a shared directory has one layout": {
			Config{CheckpointDir: "/shared"}, gang.CheckpointOptions{Layout: "per_rank", Keep: "newest"},
			Checkpoint{usr1, usr1, term, 0, time.Second, gang.LayoutMerged, "", false, "/shared"},
		},
	} {
		if got := c.template.checkpoint(func(string, string) {}).With(c.options); got != c.want {
			t.Errorf("%s: got %+v, want %+v", name, got, c.want)
		}
	}
}

func TestParse_CheckpointDir(t *testing.T) {
	for _, c := range []struct {
		block map[string]any
		valid bool
	}{
		{map[string]any{"protocol": "none", "checkpoint_dir": "/shared", "checkpoint_layout": "merged"}, true},
		{map[string]any{"protocol": "none", "checkpoint_dir": "${meta.checkpoints}"}, true},
		{map[string]any{"protocol": "none", "checkpoint_dir": "shared"}, false},
		{map[string]any{"protocol": "none", "checkpoint_dir": "/shared", "checkpoint_keep": "newest"}, false},
		{map[string]any{"checkpoint_dir": "/shared"}, false},
		{map[string]any{"protocol": "none", "checkpoint_marker": "step-*/done-{rank}"}, true},
		{map[string]any{"protocol": "none", "checkpoint_marker": "../done"}, false},
		{map[string]any{"protocol": "none", "checkpoint_marker": "done.tmp"}, false},
		{map[string]any{"protocol": "none", "checkpoint_marker": "done["}, false},
		{map[string]any{"protocol": "none", "checkpoint_marker": "done-{step}"}, false},
	} {
		c.block["command"] = "train"
		if _, errs := Parse(c.block); (len(errs) == 0) != c.valid {
			t.Errorf("%v: wrong validation result: got errors %v", c.block, errs)
		}
	}
}
