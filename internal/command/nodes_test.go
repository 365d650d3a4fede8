package command

import (
	"slices"
	"strings"
	"testing"

	"github.com/gangd/gangd/gangd/client"
)

func TestNodesAreListedByPlace(t *testing.T) {
	node := func(name string, domains ...string) client.NodeStatus {
		return client.NodeStatus{Name: name, Domains: domains}
	}
	nodes := []client.NodeStatus{
		node("gpu-10", "s0", "l1"), node("gpu-9", "s0", "l1"), node("gpu-007", "s0", "l1"), node("gpu", "s0", "l1"),
		node("gpu-1", "s0", "l10"), node("gpu-2", "s0", "l2"), node("a", "s1", "l0"),
	}
	slices.SortFunc(nodes, byPlace)
	var got []string
	for _, n := range nodes {
		got = append(got, n.Name)
	}
	if want := "gpu gpu-007 gpu-9 gpu-10 gpu-2 gpu-1 a"; strings.Join(got, " ") != want {
		t.Errorf("got %v, want %s", got, want)
	}
}

// What all GPUs of a node have in common is told once, above their table.
func TestAlike(t *testing.T) {
	h100, a100 := client.GPUStatus{Model: "H100-80GB", MemoryMiB: 81920}, client.GPUStatus{Model: "A100-80GB", MemoryMiB: 81920}
	half := h100
	half.MemoryMiB = 40960
	for _, c := range []struct {
		gpus []client.GPUStatus
		want string
	}{
		{nil, ""}, {[]client.GPUStatus{h100, h100}, " x H100-80GB, 80 GiB"}, {[]client.GPUStatus{h100, a100}, ""}, {[]client.GPUStatus{h100, half}, ""},
	} {
		if got := alike(c.gpus); got != c.want {
			t.Errorf("%v: got %q, want %q", c.gpus, got, c.want)
		}
	}
}

// A task that never started has no log: Nomad says why.
func TestWhereToLookForWhatWentWrong(t *testing.T) {
	g := client.Gang{State: client.Failed, Attempt: 1, Attempts: []client.Attempt{{N: 1, Why: "it did not start", Members: []client.AttemptMember{{Allocation: "4b0d571c-1"}}}}}
	if got, want := logsText(g), "nomad alloc status 4b0d571c"; got != want {
		t.Errorf("it says %q, want %q", got, want)
	}
	g.Times.Admitted = 1
	if got, want := logsText(g), "gangd logs "+g.ID; got != want {
		t.Errorf("it says %q, want %q", got, want)
	}
}

func TestWarm_ExcludesTheGPUsOfALostLane(t *testing.T) {
	n := client.NodeStatus{Free: 2, GPUs: []client.GPUStatus{{Lane: "idle", Healthy: true}, {Lane: "lost"}, {Healthy: true}}}
	if got := warm(n); got != 1 {
		t.Errorf("%d warm GPUs, want 1", got)
	}
	if got := gangOn(n.GPUs[1]); got != "" {
		t.Errorf("the lost lane's GPU is labelled %q", got)
	}
}

func TestWarm_IsZeroOnASilentNode(t *testing.T) {
	n := client.NodeStatus{State: "silent", GPUs: []client.GPUStatus{{Lane: "idle", Healthy: true}}}
	if got := warm(n); got != 0 {
		t.Errorf("%d warm GPUs of no free ones", got)
	}
}
