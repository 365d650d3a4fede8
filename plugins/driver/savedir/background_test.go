package savedir

import (
	"slices"
	"testing"
	"time"
)

func TestContinuousWrites(t *testing.T) {
	replace := func(n *node) {
		n.write(Name(0), ".state")
		must(n.T, n.root.Rename("rank-0/.state", "rank-0/state"))
	}
	for name, c := range map[string]struct {
		write           func(*node)
		onlyRank, saved bool
	}{
		"metrics and a heartbeat":    {func(n *node) { n.write(Name(0), "logs/metrics.csv .heartbeat") }, false, true},
		"state of the only rank":     {replace, true, true},
		"state of one of many ranks": {replace, false, false},
		"state overwritten in place": {func(n *node) { n.write(Name(0), "state") }, true, false},
		"long save":                  {func(n *node) { n.writes += maxLogGrowth / 4; n.write(Name(0), "step-1/model") }, true, false},
	} {
		t.Run(name, func(t *testing.T) {
			n, _ := newNode(t, member(0, 1, 1))
			d, now := n.dirs[0], time.Now()
			settles := func(beforeScan func()) bool {
				for range 30 {
					c.write(n)
					beforeScan()
					now = now.Add(d.settings.Settle / 5)
					must(t, d.Scan(n.root, now))
				}
				return d.Busy(now, func(string) bool { return false }) == ""
			}
			for range 2 {
				d.ResetBackground()
				if got := settles(func() { d.DetectBackground(c.onlyRank) }); got != c.saved {
					t.Fatalf("settled before the signal: %t", got)
				} else if !got {
					return
				}
				d.Request(1)
				if replace(n); !settles(func() {}) || !d.Written() {
					t.Fatal("the save did not settle")
				}
				c.write(n)
				s := n.snapshot(d)
				c.write(n)
				if err := s.Verify(n.root); err != nil || !slices.Equal(s.Files, []string{"state"}) {
					t.Errorf("saved %q: %v", s.Files, err)
				}
			}
		})
	}
}
