package link

import (
	"testing"
	"testing/synctest"
	"time"

	"github.com/gangd/gangd/internal/node/link/linkpb"
)

func TestFollowLogs_ReachesOnlyKeepersThatDeferTheirLogs(t *testing.T) {
	a := startAgent(t, "", func(*Server) {})
	openKeeper(t, a, "earlier", linkpb.LaneState_LANE_STATE_BUSY)
	stream, err := dial(t, a.address).Keeper(testContext(t))
	if err != nil {
		t.Fatal(err)
	}
	k := &keeper{t, stream}
	admit := admitOf("current", linkpb.LaneState_LANE_STATE_BUSY)
	admit.GetAdmit().DefersLogs = true
	k.sendReport(admit)
	await[KeeperReported](t, a.recorder, 2)

	followed := make(chan struct{})
	go func() {
		defer close(followed)
		a.FollowLogs(t.Context(), []Keeper{keeperNamed("earlier"), keeperNamed("gone"), keeperNamed("current")})
	}()
	for k.next().GetFollowLog() == nil { // leases may precede the order
	}
	k.sendReport(&linkpb.KeeperReport{Report: &linkpb.KeeperReport_LogStored{LogStored: new(linkpb.LogStored)}})
	k.sendReport(stepOf(1))
	<-followed
	if report := await[KeeperReported](t, a.recorder, 3)[2].Report; report.GetStep() == nil {
		t.Errorf("the observer received %v, want the step report", report)
	}
}

func TestLogFollowing_OnlyTheFirstReadWaits(t *testing.T) {
	for _, answerAfter := range []time.Duration{30 * time.Millisecond, time.Hour} {
		synctest.Test(t, func(t *testing.T) {
			var f logFollowing
			orders := make(chan *linkpb.KeeperOrder, 100)
			for range 2 { // a reader that returns after a pause waits again
				answer := time.AfterFunc(answerAfter, f.confirm)
				started := time.Now()
				const polls = 120
				for range polls {
					<-f.follow(t.Context(), orders)
					time.Sleep(time.Second / 2)
				}
				answer.Stop()
				waited := time.Since(started) - polls*time.Second/2
				if want := min(answerAfter, logStoredWait); waited != want {
					t.Errorf("the reader waited %v, want %v", waited, want)
				}
				time.Sleep(time.Minute)
			}
			if len(orders) > 26 {
				t.Errorf("%d orders in two minutes of polling, want one in 5 s", len(orders))
			}
		})
	}
}
