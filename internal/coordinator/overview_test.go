package coordinator

import (
	"testing"

	"github.com/gangd/gangd/gangd/client"
	"github.com/gangd/gangd/internal/coordinator/msg"
)

func TestOverview_AgreesWithStatuses(t *testing.T) {
	w := readyWorld(t, 412, 2, 2)
	w.startLongRun(simSpec(16, 8))
	w.submit(simSpec(16, 8))
	w.send(msg.HoldRequest{ID: w.submit(simSpec(8, 8)), Held: true, Reply: 900})
	w.send(msg.CancelRequest{ID: w.submit(simSpec(4, 4)), Reply: 900})

	rows := w.core.View().Overview().Gangs
	if len(rows) != 4 || rows[1].Wait.StartsInMillis == 0 || rows[2].Code != client.WaitHeld {
		t.Fatalf("rows: %+v", rows)
	}
	for _, row := range rows {
		want := w.core.View().Explain(row.ID)
		if row.State != want.State || row.Code != want.Code || row.Reason != want.Reason || row.Why != want.Why || row.Attempt != want.Attempt ||
			row.Position != want.Position || row.GPUs != want.Size() || row.Since == 0 {
			t.Errorf("row %+v\ndiffers from %+v", row, want)
		}
	}
}
