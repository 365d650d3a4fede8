package linkadapter

import (
	"time"

	"github.com/gangd/gangd/internal/coordinator/msg"
	"github.com/gangd/gangd/internal/coordinator/step"
	"github.com/gangd/gangd/internal/gang"
	"github.com/gangd/gangd/internal/node/link/linkpb"
)

func pendingUploads(all []*linkpb.PendingUpload) []msg.PendingUpload {
	var out []msg.PendingUpload
	for _, u := range all {
		out = append(out, msg.PendingUpload{
			Gang: gang.ID(u.GetGang()), Attempt: int(u.GetAttempt()), Problem: step.Clip(u.GetProblem()), Failing: u.GetFailing(),
			SaveStep: int(u.GetSaveStep()), Member: int(u.GetMember()), Resumable: u.GetResumable(),
		})
	}
	return out
}

func recordedExits(all []*linkpb.RecordedExit) []msg.RecordedExit {
	var out []msg.RecordedExit
	for _, e := range all {
		keeper := msg.Keeper{Lane: gang.LaneID(e.GetLane()), Allocation: e.GetAllocation()}
		exit := msg.RecordedExit{Lane: keeper.Lane}
		if e.GetFailedMillis() != 0 {
			exit.FailedAt = time.UnixMilli(e.GetFailedMillis())
		}
		for _, report := range e.GetReports() {
			if in := keeperInput(keeper, report); in != nil && report.GetAdmit() == nil {
				exit.Reports = append(exit.Reports, in)
			}
		}
		out = append(out, exit)
	}
	return out
}
