package scheduler

import (
	"slices"
	"testing"
	"time"

	"github.com/gangd/gangd/gangd/client"
	"github.com/gangd/gangd/internal/gang"
)

// resuming returns a gang with one member for each node of its home.
func resuming(upload Upload, home ...string) Gang {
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
func (b *harness) occupy(node string) Release {
	seat := Seat{ID: gang.ID("on-" + node), Attempt: 1}
	b.apply(Occupy{Seat: seat, Place: gang.Member{Node: node, GPUs: []int{0, 1, 2, 3, 4, 5, 6, 7}}})
	return Release{seat}
}

func (b *harness) wantMembersOn(id gang.ID, want ...string) {
	b.t.Helper()
	_, placed := b.start(id)
	var got []string
	for _, m := range placed {
		got = append(got, m.Node)
	}
	if !slices.Equal(got, want) {
		b.t.Errorf("%s is placed on %v, want %v", id, got, want)
	}
}

func TestHome_MembersReturnToTheirNodes(t *testing.T) {
	for _, upload := range []Upload{UploadDone, UploadAtHome} {
		b := fourNodes(t)
		b.submit(resuming(upload, "n-3", "n-1"))
		b.wantMembersOn("train", "n-3", "n-1")
	}
}

func TestHome_OnlyTheMemberWhoseNodeIsTakenMoves(t *testing.T) {
	b := fourNodes(t)
	b.occupy("n-1")
	b.submit(resuming(UploadDone, "n-3", "n-1"))
	if _, placed := b.start("train"); len(placed) != 2 || placed[0].Node != "n-3" {
		t.Errorf("placed on %v, want member 0 on n-3", placed)
	}
}

func TestHome_YieldsToOtherRules(t *testing.T) {
	for name, change := range map[string]func(*Gang){
		"required topology": func(g *Gang) { g.Spec.Topology.Require = "leaf" },
		"a narrower domain": func(*Gang) {},
		"an avoided node":   func(g *Gang) { g.Avoid = []string{"far"} },
	} {
		t.Run(name, func(t *testing.T) {
			b := newHarness(t, benchNode("n-0", "l0"), benchNode("n-1", "l0"), benchNode("far", "l1"))
			g := resuming(UploadDone, "n-0", "far")
			change(&g)
			b.submit(g)
			b.wantMembersOn("train", "n-0", "n-1")
		})
	}
}

func TestUpload_AtHomeWaitsForItsNodesOrItsUpload(t *testing.T) {
	for name, released := range map[string]bool{"its node is released": true, "its upload ends": false} {
		t.Run(name, func(t *testing.T) {
			b := fourNodes(t)
			release := b.occupy("n-3")
			b.submit(resuming(UploadAtHome, "n-3"))
			b.wantCode("train", client.WaitUploading)
			if released {
				b.apply(release)
				b.wantMembersOn("train", "n-3")
				return
			}
			b.apply(CheckpointSet{ID: "train", Home: []string{"n-3"}, Done: time.Hour})
			b.wantMembersOn("train", "n-0")
		})
	}
}

func TestUpload_AwaitedBlocksNoGangAndKeepsItsPosition(t *testing.T) {
	b := newHarness(t, benchNode("n-0", "l0"))
	g := resuming(UploadAwaited, "n-0")
	g.Spec.Tier = "high"
	b.submit(g)
	b.submit(gangNeeding("filler", "low", 8, gang.Need{}, time.Hour))
	b.wantMembersOn("filler", "n-0")
	b.wantCode("train", client.WaitUploading)
	if reserved, _ := b.start("train"); !reserved.IsZero() || b.e.Preempting("train") {
		t.Error("it has reserved or preempted during its upload")
	}

	later := gangNeeding("later", "high", 8, gang.Need{}, time.Hour)
	later.Seq = 9
	b.apply(Together{Submit{later}, Release{Seat{ID: "filler", Attempt: 1}}, CheckpointSet{ID: "train", Done: time.Minute}})
	b.wantMembersOn("train", "n-0")
	if done := b.e.ProgressAt("train", b.now); done != time.Minute {
		t.Errorf("it resumes from %s, want its older checkpoint of 1m", done)
	}
}
