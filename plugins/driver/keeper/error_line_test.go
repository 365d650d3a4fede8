package keeper

import (
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/hashicorp/go-hclog"

	"github.com/gangd/gangd/plugins/driver/lane"
)

func TestErrorLine_FindsTheRootCause(t *testing.T) {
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
		now := time.Unix(0, 0)
		period := 0
		for _, text := range c.lines {
			switch text {
			case pause:
				now = now.Add(2 * maxErrorBurstGap)
			case nextGang:
				period++
			default:
				got, _ = e.scan(now, period, []byte(text+"\n"))
			}
		}
		if got != (periodLine{period, c.want}) {
			t.Errorf("%s: got %v, want %q", name, got, c.want)
		}
		if slices.Contains(c.lines, pause) || slices.Contains(c.lines, nextGang) {
			continue
		}
		if got, _ := new(errorLine).scan(now, 0, []byte(strings.Join(c.lines, "\n"))); got.text != c.want {
			t.Errorf("%s, in one write: got %v, want %q", name, got, c.want)
		}
	}
}

// A rank's last line is truncated at a character boundary.
func TestLastLine_IsValidUTF8(t *testing.T) {
	o := newOutput(lane.Dir(t.TempDir()), lane.Config{}, hclog.NewNullLogger())
	for written, want := range map[string]string{
		strings.Repeat("\u00e4", 400):       strings.Repeat("\u00e4", 147) + " [cut]",
		"x" + strings.Repeat("\u00e4", 400): "x" + strings.Repeat("\u00e4", 146) + " [cut]",
		"cannot open \xff\xfe.pt":           "cannot open \ufffd.pt",
	} {
		r, write, err := o.attach(0, "stderr")
		if err != nil {
			t.Fatal(err)
		}
		if _, err := write.WriteString(written + "\n\n"); err != nil {
			t.Fatal(err)
		}
		write.Close()
		select {
		case <-r.done:
		case <-time.After(10 * time.Second):
			t.Fatal("timed out waiting for the end of the output")
		}
		if got := r.lastLine(); got != want {
			t.Errorf("output %q: the last line is %q, want %q", written, got, want)
		}
	}
}
