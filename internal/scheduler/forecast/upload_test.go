package forecast

import (
	"testing"
	"time"

	"github.com/gangd/gangd/internal/gang"
	"github.com/gangd/gangd/internal/scheduler"
)

func TestQueue_GangStartsWhenItsUploadEnds(t *testing.T) {
	tc := newTestCluster(t, testRules(), 2)
	g := tc.gang("low", "t", 16, time.Hour)
	g.Spec.Checkpoint = new(gang.Checkpoint)
	g.Done = time.Minute
	g.Home = []string{"n0", "n1"}
	g.Upload = scheduler.UploadAwaited
	g.UploadTime = 7 * time.Minute
	tc.submit(g)
	times, _ := tc.forecast(simulated).Of(g.ID, 1)
	if wait := times.Start.Sub(tc.now); wait != g.UploadTime || times.Startup != 0 {
		t.Errorf("the gang starts in %s and restores for %s, want %s and no download", wait, times.Startup, g.UploadTime)
	}
}
