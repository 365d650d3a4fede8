package launch

import (
	"context"
	"errors"
	"strings"
	"testing"
	"testing/synctest"

	"github.com/hashicorp/go-hclog"

	"github.com/gangd/gangd/internal/node/link/linkpb"
	"github.com/gangd/gangd/plugins/driver/keeper/machine"
	"github.com/gangd/gangd/plugins/driver/lane"
)

// funcHook calls one function for the lane and for each run.
type funcHook func(scope string, d *LaneDraft) error

func (h funcHook) PrepareLane(_ context.Context, _ machine.Prepare, d *LaneDraft) error {
	return h("lane", d)
}

func (h funcHook) PrepareRun(_ context.Context, d *RunDraft) error {
	return h(d.Run.GetGang(), &d.LaneDraft)
}

func newTestChain(hooks ...Hook) *Chain {
	c := lane.Config{Command: "/bin/true", GPUs: make([]lane.GPU, 1), Env: map[string]string{"SCOPES": "template"}}
	return NewChain("", c, nil, hclog.NewNullLogger(), hooks...)
}

func TestChain_CleansUpInReverse(t *testing.T) {
	const (
		opened = "lane1 lane2 lane3 "
		closed = "y1 y2 y3 -y3 -y2 -y1 -lane3 -lane2 -lane1"
	)
	for failing, want := range map[string]string{
		"none":  opened + "x1 x2 x3 -x3 -x2 -x1 " + closed,
		"x2":    opened + "x1 x2 failed -x2 -x1 " + closed,
		"lane2": "lane1 lane2 failed -lane2 -lane1",
	} {
		var calls []string
		hook := func(name string) funcHook {
			return func(scope string, d *LaneDraft) error {
				calls = append(calls, scope+name)
				d.OnCleanup(func() { calls = append(calls, "-"+scope+name) })
				if scope+name == failing {
					return machine.ErrInput
				}
				return nil
			}
		}
		record := func(_ *Config, err error) bool {
			if errors.Is(err, machine.ErrInput) {
				calls = append(calls, "failed")
			}
			return err == nil
		}
		chain := newTestChain(hook("1"), hook("2"), hook("3"))
		if record(chain.PrepareLane(t.Context(), machine.Prepare{})) {
			for _, id := range []string{"x", "y"} {
				record(chain.PrepareRun(t.Context(), machine.Dispatch{Run: &linkpb.Run{Gang: id}}))
				chain.CleanUpRun()
			}
		}
		chain.CleanUpLane()
		if got := strings.Join(calls, " "); got != want {
			t.Errorf("%s fails:\ngot  %s\nwant %s", failing, got, want)
		}
	}
}

func TestChain_RunChangesOnlyItsOwnConfig(t *testing.T) {
	chain := newTestChain(funcHook(func(scope string, d *LaneDraft) error {
		d.Program.Env["SCOPES"] += " " + scope
		return nil
	}))
	ofLane, laneErr := chain.PrepareLane(t.Context(), machine.Prepare{})
	x, xErr := chain.PrepareRun(t.Context(), machine.Dispatch{Run: &linkpb.Run{Gang: "x"}})
	y, yErr := chain.PrepareRun(t.Context(), machine.Dispatch{Run: &linkpb.Run{Gang: "y"}})
	if err := errors.Join(laneErr, xErr, yErr); err != nil {
		t.Fatal(err)
	}
	for want, c := range map[string]*Config{"template lane": ofLane, "template lane x": x, "template lane y": y} {
		command, err := c.Rank(0)
		if got := envMap(command.Env)["SCOPES"]; got != want {
			t.Errorf("got %q, %v; want %q", got, err, want)
		}
	}
}

func TestChain_CleanupDoesNotWaitForAHook(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		cleaned := false
		chain := newTestChain(funcHook(func(_ string, d *LaneDraft) error {
			d.OnCleanup(func() { cleaned = true })
			<-t.Context().Done()
			return nil
		}))
		go chain.PrepareLane(t.Context(), machine.Prepare{})
		synctest.Wait()
		chain.CleanUpLane()
		if !cleaned {
			t.Error("the blocked hook was not cleaned up")
		}
	})
}
