package scheduler

import (
	"slices"
	"testing"
	"time"

	"github.com/gangd/gangd/gangd/client"
	"github.com/gangd/gangd/internal/gang"
)

// resumingGang returns a gang that resumes from a checkpoint. It has one member for each node in home, the nodes that
// have the checkpoint.
func resumingGang(upload Upload, home ...string) Gang {
	g := gangNeeding("train", "low", 8*len(home), gang.Need{}, 24*time.Hour)
	g.Spec.GPUsPerNode = 8
	g.Spec.Checkpoint = new(gang.Checkpoint)
	g.Done = time.Hour
	g.Home = home
	g.Upload = upload
	return g
}

func fourNodes(t *testing.T) *harness {
	return newHarness(t, benchNode("n-0", "l0"), benchNode("n-1", "l0"), benchNode("n-2", "l0"), benchNode("n-3", "l0"))
}

// occupy holds all GPUs of a node, and returns the event that releases them.
func (h *harness) occupy(node string) Release {
	seat := Seat{ID: gang.ID("on-" + node), Attempt: 1}
	h.apply(Occupy{Seat: seat, Place: gang.Member{Node: node, GPUs: []int{0, 1, 2, 3, 4, 5, 6, 7}}})
	return Release{seat}
}

func (h *harness) checkMembersOn(id gang.ID, want ...string) {
	h.t.Helper()
	_, placed := h.outcome(id)
	var got []string
	for _, m := range placed {
		got = append(got, m.Node)
	}
	if !slices.Equal(got, want) {
		h.t.Errorf("%s is placed on %v, want %v", id, got, want)
	}
}

func TestHome_MembersReturnToTheirNodes(t *testing.T) {
	for _, upload := range []Upload{UploadDone, UploadAtHome} {
		h := fourNodes(t)
		h.submit(resumingGang(upload, "n-3", "n-1"))
		h.checkMembersOn("train", "n-3", "n-1")
	}
}

func TestHome_OnlyTheMemberWhoseNodeIsTakenMoves(t *testing.T) {
	h := fourNodes(t)
	h.occupy("n-1")
	h.submit(resumingGang(UploadDone, "n-3", "n-1"))
	if _, placed := h.outcome("train"); len(placed) != 2 || placed[0].Node != "n-3" {
		t.Errorf("placed on %v, want member 0 on n-3", placed)
	}
}

func TestHome_TopologyAndAvoidTakePrecedence(t *testing.T) {
	for name, change := range map[string]func(*Gang){
		"required topology": func(g *Gang) { g.Spec.Topology.Require = "leaf" },
		"a narrower domain": func(*Gang) {},
		"an avoided node":   func(g *Gang) { g.Avoid = []string{"far"} },
	} {
		t.Run(name, func(t *testing.T) {
			h := newHarness(t, benchNode("n-0", "l0"), benchNode("n-1", "l0"), benchNode("far", "l1"))
			g := resumingGang(UploadDone, "n-0", "far")
			change(&g)
			h.submit(g)
			h.checkMembersOn("train", "n-0", "n-1")
		})
	}
}

func TestUpload_AtHomeWaitsForItsNodesOrItsUpload(t *testing.T) {
	for name, released := range map[string]bool{"its node is released": true, "its upload ends": false} {
		t.Run(name, func(t *testing.T) {
			h := fourNodes(t)
			release := h.occupy("n-3")
			h.submit(resumingGang(UploadAtHome, "n-3"))
			h.requireWaitCode("train", client.WaitUploading)
			if released {
				h.apply(release)
				h.checkMembersOn("train", "n-3")
				return
			}
			h.apply(CheckpointSet{ID: "train", Home: []string{"n-3"}, Done: time.Hour})
			h.checkMembersOn("train", "n-0")
		})
	}
}

func TestUpload_AwaitedBlocksNoGangAndKeepsItsPosition(t *testing.T) {
	h := newHarness(t, benchNode("n-0", "l0"))
	g := resumingGang(UploadAwaited, "n-0")
	g.Spec.Tier = "high"
	h.submit(g)
	h.submit(gangNeeding("filler", "low", 8, gang.Need{}, time.Hour))
	h.checkMembersOn("filler", "n-0")
	h.requireWaitCode("train", client.WaitUploading)
	if reserved, _ := h.outcome("train"); !reserved.IsZero() || h.e.Preempting("train") {
		t.Error("the gang has reserved or preempted during its upload")
	}

	later := gangNeeding("later", "high", 8, gang.Need{}, time.Hour)
	later.Seq = 9
	h.apply(Together{Submit{later}, Release{Seat{ID: "filler", Attempt: 1}}, CheckpointSet{ID: "train", Done: time.Minute}})
	h.checkMembersOn("train", "n-0")
	if done := h.e.ProgressAt("train", h.now); done != time.Minute {
		t.Errorf("the gang resumes from %s, want its older checkpoint of 1m", done)
	}
}
