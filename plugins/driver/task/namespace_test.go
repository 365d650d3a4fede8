package task

import (
	"context"
	"errors"
	"testing"
)

func TestLaneNamespace_Check(t *testing.T) {
	for name, c := range map[string]struct {
		leaders []string
		allowed bool
	}{
		"the leader's namespace":         {leaders: []string{"gpu"}, allowed: true},
		"another namespace":              {leaders: []string{"default"}},
		"the leader's namespace changed": {leaders: []string{"default", "gpu"}, allowed: true},
	} {
		n := newLaneNamespace()
		for _, announced := range c.leaders {
			n.set(announced)
		}
		if err := n.check(t.Context(), "gpu"); (err == nil) != c.allowed {
			t.Errorf("%s: got %v", name, err)
		}
	}
}

func TestLaneNamespace_NeedsALeader(t *testing.T) {
	ctx, cancel := context.WithCancel(t.Context())
	cancel()
	if err := newLaneNamespace().check(ctx, "default"); !errors.Is(err, context.Canceled) {
		t.Errorf("got %v, want check to block until the context is canceled", err)
	}
}
