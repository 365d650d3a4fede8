package linkadapter

import (
	"strings"
	"testing"

	"github.com/gangd/gangd/internal/coordinator/msg"
	"github.com/gangd/gangd/internal/node/link/linkpb"
	"github.com/gangd/gangd/internal/scheduler/cluster"
)

// Long words and strange numbers of a node end up in no record, and in no answer.
func TestWordsOutOfAllBounds(t *testing.T) {
	w := newTown(t)
	for _, r := range said(w)["has no measure"] {
		w.report(w.keepers[0], r)
	}
	w.goesOn()
}

// A keeper names what it has stored as its gang's result, and nothing else that lies in the blob store.
func TestAResultThatIsAnothersFile(t *testing.T) {
	sum := strings.Repeat("ab", 32)
	for key, taken := range map[string]bool{
		"artifacts/sea-00000000/" + sum + ".mp4": true, "artifacts/sea-00000000/" + sum: true,
		"artifacts/other-00000000/" + sum + ".mp4": false, "artifacts/" + sum + ".mp4": false,
		"gangs/other-00000000.json": false, "checkpoints/other-00000000/1/manifest.json": false, "artifacts/sea-00000000/" + sum + "/../../gangs/x": false,
		"../../etc/passwd": false, "artifacts/sea-00000000/" + strings.Repeat("cd", 32) + ".mp4": false, "": false,
	} {
		if got := artifact("sea-00000000", &linkpb.Artifact{Key: key, Sha256: sum}); (got != nil) != taken {
			t.Errorf("%q gives %+v", key, got)
		}
	}
}

func TestEachMemberIsToldWhatItsGangWasGiven(t *testing.T) {
	w := newTown(t)
	if len(w.runs) != 2 {
		t.Fatalf("%d orders to run, want 2", len(w.runs))
	}
	for member, run := range w.runs {
		if a := run.Inputs["image"]; a.GetKey() != picture.Key || a.GetSha256() != picture.SHA256 || a.GetBytes() != picture.Bytes {
			t.Errorf("member %d is told of %v", member, run.Inputs)
		}
	}
}

// What the ranks of a lane tell together is of as many as a lane can have.
func TestStepsOfOtherRanks(t *testing.T) {
	step := &linkpb.Step{Gang: "sea-00000000", Attempt: 1, I: 5, N: 9, Finite: true}
	for rank := range uint32(100) {
		step.Others = append(step.Others, &linkpb.RankStep{Rank: rank + 1, I: 4, Crc: 7})
	}
	in := keeperInput(msg.Keeper{}, &linkpb.KeeperReport{Report: &linkpb.KeeperReport_Step{Step: step}}).(msg.KeeperStep)
	if in.I != 5 || in.NotFinite || in.N != 9 || len(in.Others) != cluster.MaxGPUsPerNode {
		t.Fatalf("it is told %+v", in)
	}
	if o := in.Others[1]; o.Rank != 2 || o.I != 4 || o.CRC != 7 || !o.NotFinite {
		t.Errorf("the third rank tells %+v", o)
	}
}
