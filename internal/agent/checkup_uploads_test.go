package agent

import (
	"errors"
	"strings"
	"testing"

	"github.com/gangd/gangd/internal/fleet/capacity"
	"github.com/gangd/gangd/internal/nomad"
)

func TestUploadsJobWarnings(t *testing.T) {
	nodes := []nomad.Node{
		{ID: "fixed", Status: nomad.NodeReady, Eligible: true},
		{ID: "drained", Class: "h100", Status: nomad.NodeReady},
		{ID: "down", Class: "h100", Status: nomad.NodeDown, Eligible: true},
		{ID: "a", Name: "gpu-a", Class: "h100", Status: nomad.NodeReady, Eligible: true},
	}
	for want, c := range map[string]struct {
		guarded map[string]bool
		err     error
	}{
		"is not running,": {},
		"on node gpu-a":   {guarded: map[string]bool{}},
		"timeout":         {err: errors.New("timeout")},
		"":                {guarded: map[string]bool{"a": true}},
	} {
		got := uploadsJobWarnings([]capacity.Pool{{Name: "pool", NodeClass: "h100"}}, nodes, c.guarded, c.err)
		if (got == nil) != (want == "") || got != nil && !strings.Contains(got[0].Problem, want) {
			t.Errorf("got %+v, want %q", got, want)
		}
	}
}
