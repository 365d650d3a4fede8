package keeper

import (
	"testing"
	"time"
)

func TestErrorLine(t *testing.T) {
	const (
		raised   = "[rank1]: KeyError: 'learning_rate'"
		peer     = "[rank0]: RuntimeError: Connection closed by peer"
		exited   = "E0314 09:30:54.285000 701 api.py:1002] failed (exitcode: 1) local_rank: 1 (pid: 718) of binary: python"
		crashed  = "E0314 09:30:54.285000 701 api.py:1002] failed (exitcode: -11) local_rank: 1 (pid: 718) of binary: python"
		report   = "torch.distributed.elastic.multiprocessing.errors.ChildFailedError:"
		rule     = "===================="
		pause    = "(time passes)"
		nextGang = "(another gang starts)"
	)
	for name, c := range map[string]struct {
		lines []string
		want  string
	}{
		"no launcher":          {[]string{raised, "giving up"}, "giving up"},
		"first worker":         {[]string{raised, peer, exited, report, rule, "train.py FAILED", rule}, raised},
		"no process group yet": {[]string{"AssertionError", exited, report, rule}, "AssertionError"},
		"handled exception":    {[]string{"OSError: retrying", pause, raised, exited, report, rule}, raised},
		"signal":               {[]string{peer, crashed, report, rule}, "worker failed (exitcode: -11) local_rank: 1"},
		"silent exit":          {[]string{raised, pause, exited, report, rule}, "worker failed (exitcode: 1) local_rank: 1"},
		"earlier gang":         {[]string{raised, exited, nextGang, rule}, rule},
	} {
		var e errorLine
		var got periodLine
		now, period := time.Unix(0, 0), 0
		for _, text := range c.lines {
			switch text {
			case pause:
				now = now.Add(2 * errorBurst)
			case nextGang:
				period++
			default:
				got = e.next(now, periodLine{period, text})
			}
		}
		if got != (periodLine{period, c.want}) {
			t.Errorf("%s: got %v, want %q", name, got, c.want)
		}
	}
}
