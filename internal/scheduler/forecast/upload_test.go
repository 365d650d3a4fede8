package forecast

import (
	"testing"
	"time"

	"github.com/gangd/gangd/internal/gang"
	"github.com/gangd/gangd/internal/scheduler"
)

func TestQueue_GangStartsWhenItsUploadEnds(t *testing.T) {
	s := newTestCluster(t, testRules(), 2)
	g := s.gang("low", "t", 16, time.Hour)
	g.Spec.Checkpoint = new(gang.Checkpoint)
	g.Done = time.Minute
	g.Home = []string{"n0", "n1"}
	g.Upload = scheduler.UploadAwaited
	g.UploadTime = 7 * time.Minute
	s.submit(g)
	times, _ := s.forecast(simulated).Of(g.ID, 1)
	if wait := times.Start.Sub(s.now); wait != g.UploadTime || times.Startup != 0 {
		t.Errorf("it starts in %s and restores for %s, want %s and no download", wait, times.Startup, g.UploadTime)
	}
}
