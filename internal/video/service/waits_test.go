package service

import (
	"context"
	"fmt"
	"testing"
	"testing/synctest"
	"time"

	"github.com/gangd/gangd/gangd/client"
	"github.com/gangd/gangd/internal/gang"
	"github.com/gangd/gangd/internal/gang/ganginfo"
	"github.com/gangd/gangd/internal/video"
)

// wasNotified waits until all goroutines are idle, and reports whether the channel was signaled. It consumes the signal.
func wasNotified(c <-chan struct{}) bool {
	synctest.Wait()
	return isClosed(c)
}

func TestWaits_StreamsShareOneQuery(t *testing.T) {
	runServiceWith(t, func(h *harness) {
		h.machineConfig.Limits = map[string]video.Limits{"": {Active: 1}}
		h.hangs["run 0"] = true
	}, func(ctx context.Context, h *harness) {
		s := h.leader()
		var views []video.View
		var streams []<-chan struct{}
		for i := range maxPollBatch + 1 {
			views = append(views, h.create(ctx, submission(fmt.Sprint(i))))
			changed, stop, err := s.Watch(views[i].ID)
			if err != nil {
				t.Fatal(err)
			}
			defer stop()
			streams = append(streams, changed)
		}
		h.locked(func() { h.specForecast = ganginfo.SpecForecast{Code: client.WaitConstraint, Position: 1} })
		time.Sleep(time.Minute + waitRefreshInterval/2) // virtual time
		last := streams[maxPollBatch]
		wasNotified(last)

		h.locked(func() { h.fails["forecasts"] = 2 })
		time.Sleep(3 * waitRefreshInterval)
		if wasNotified(last) {
			t.Error("the stream was notified although its wait did not change")
		}
		before := h.callCount("forecasts")
		h.locked(func() { h.specForecast.Position = 7 })
		time.Sleep(waitRefreshInterval)
		if !wasNotified(last) {
			t.Error("the stream was not notified of a new position")
		}
		for i := 1; i < len(views); i++ {
			if w := s.Waits(ctx, views[i:i+1])[0]; w.Position != 6+i {
				t.Fatalf("video %d has the wrong queue position: %+v", i, w)
			}
		}
		if n := h.callCount("forecasts") - before; n != 2 {
			t.Errorf("%d queries for %d streams, want 2", n, len(streams))
		}
	})
}

func TestWaits_OneQueryForAList(t *testing.T) {
	runService(t, func(ctx context.Context, h *harness) {
		h.locked(func() { h.gangForecast = ganginfo.Forecast{State: gang.Queued, Position: 3} })
		views := []video.View{h.create(ctx, submission("one")), h.create(ctx, submission("two"))}
		synctest.Wait()
		if waits := h.leader().Waits(ctx, views); waits[0].Position != 3 || waits[1].Position != 3 || h.callCount("forecasts") != 1 {
			t.Errorf("%d queries for %+v, want 1 query and position 3", h.callCount("forecasts"), waits)
		}
	})
}

func TestPreview_IsCurrentAndSubmitsNothing(t *testing.T) {
	runService(t, func(ctx context.Context, h *harness) {
		plan, err := h.leader().Estimate(ctx, "a", &video.Request{Prompt: "a boat"})
		if err != nil {
			t.Fatal(err)
		}
		for position := 1; position <= 2; position++ {
			start := time.Now().Add(time.Duration(position) * time.Minute).UnixMilli()
			h.locked(func() {
				h.specForecast = ganginfo.SpecForecast{Position: position, Parallel: 1, Ready: []int64{start}, Slowdown: 1}
			})
			if w := h.leader().Preview(ctx, "a", plan); w.Position != position || w.Start != start || w.End != start+plan.RunMillis {
				t.Errorf("the preview at position %d is %+v, want the scheduler's current forecast", position, w)
			}
		}
		if len(h.gangs) > 0 {
			t.Errorf("%d gangs were submitted", len(h.gangs))
		}
	})
}
