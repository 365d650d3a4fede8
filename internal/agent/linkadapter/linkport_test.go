package linkadapter

import (
	"strings"
	"testing"

	"github.com/gangd/gangd/internal/coordinator/msg"
	"github.com/gangd/gangd/internal/node/link/linkpb"
	"github.com/gangd/gangd/internal/scheduler/cluster"
)

// A node's oversized strings and extreme numbers reach neither a record nor a response.
func TestInput_LimitsOversizedValues(t *testing.T) {
	tc := newTestCluster(t)
	for _, r := range sampleReports(tc)["sends oversized values"] {
		tc.report(tc.keepers[0], r)
	}
	tc.checkInvariants()
}

// A keeper can name only its gang's own result, and no other object in the blob store.
func TestArtifact_RejectsOtherObjects(t *testing.T) {
	sum := strings.Repeat("ab", 32)
	for key, accepted := range map[string]bool{
		"artifacts/sea-00000000/" + sum + ".mp4": true, "artifacts/sea-00000000/" + sum: true,
		"artifacts/other-00000000/" + sum + ".mp4": false, "artifacts/" + sum + ".mp4": false,
		"gangs/other-00000000.json": false, "checkpoints/other-00000000/1/manifest.json": false, "artifacts/sea-00000000/" + sum + "/../../gangs/x": false,
		"../../etc/passwd": false, "artifacts/sea-00000000/" + strings.Repeat("cd", 32) + ".mp4": false, "": false,
	} {
		if got := artifact("sea-00000000", &linkpb.Artifact{Key: key, Sha256: sum}); (got != nil) != accepted {
			t.Errorf("%q gives %+v", key, got)
		}
	}
}

func TestOrder_SendsInputsToEachMember(t *testing.T) {
	tc := newTestCluster(t)
	if len(tc.runs) != 2 {
		t.Fatalf("%d orders to run, want 2", len(tc.runs))
	}
	for member, run := range tc.runs {
		if a := run.Inputs["image"]; a.GetKey() != inputImage.Key || a.GetSha256() != inputImage.SHA256 || a.GetBytes() != inputImage.Bytes {
			t.Errorf("member %d got the inputs %v, want the image", member, run.Inputs)
		}
	}
}

// A step report is limited to as many ranks as a lane can have.
func TestInput_LimitsTheRanksOfAStep(t *testing.T) {
	step := &linkpb.Step{Gang: "sea-00000000", Attempt: 1, I: 5, N: 9, Finite: true}
	for rank := range uint32(100) {
		step.Others = append(step.Others, &linkpb.RankStep{Rank: rank + 1, I: 4, Crc: 7})
	}
	in := keeperInput(msg.Keeper{}, &linkpb.KeeperReport{Report: &linkpb.KeeperReport_Step{Step: step}}).(msg.KeeperStep)
	if in.I != 5 || in.NotFinite || in.N != 9 || len(in.Others) != cluster.MaxGPUsPerNode {
		t.Fatalf("input = %+v, want step 5 of 9 with MaxGPUsPerNode other ranks", in)
	}
	if o := in.Others[1]; o.Rank != 2 || o.I != 4 || o.CRC != 7 || !o.NotFinite {
		t.Errorf("step of rank 2 = %+v, want step 4 with CRC 7, not finite", o)
	}
}
