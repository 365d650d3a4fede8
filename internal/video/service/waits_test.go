package service

import (
	"context"
	"fmt"
	"testing"
	"testing/synctest"
	"time"

	"github.com/gangd/gangd/internal/gang"
	"github.com/gangd/gangd/internal/video"
)

func woken(c <-chan struct{}) bool {
	synctest.Wait()
	return isClosed(c)
}

func TestWaits_StreamsShareOneSurvey(t *testing.T) {
	inBubbleWith(t, func(b *bench) {
		b.desk.Limits = map[string]video.Limits{"": {Active: 1}}
		b.hangs["run 0"] = true
	}, func(ctx context.Context, b *bench) {
		s := b.leader()
		var views []video.View
		var streams []<-chan struct{}
		for i := range maxLook + 1 {
			views = append(views, b.ask(ctx, sea(fmt.Sprint(i))))
			changed, forget, err := s.Watch(views[i].ID)
			if err != nil {
				t.Fatal(err)
			}
			defer forget()
			streams = append(streams, changed)
		}
		b.set(func() { b.opening = gang.Opening{Code: gang.CodeConstraint, Position: 1} })
		time.Sleep(time.Minute + surveyEvery/2) // virtual time
		last := streams[maxLook]
		woken(last)

		b.set(func() { b.fails["prospects"] = 2 })
		time.Sleep(3 * surveyEvery)
		if woken(last) {
			t.Error("woken without a change")
		}
		before := b.called("prospects")
		b.set(func() { b.opening.Position = 7 })
		time.Sleep(surveyEvery)
		if !woken(last) {
			t.Error("not woken by a new position")
		}
		for i := 1; i < len(views); i++ {
			if w := s.Waits(ctx, views[i:i+1])[0]; w.Position != 6+i {
				t.Fatalf("video %d: %+v", i, w)
			}
		}
		if n := b.called("prospects") - before; n != 2 {
			t.Errorf("%d queries for %d streams", n, len(streams))
		}
	})
}

func TestWaits_OneQueryForAList(t *testing.T) {
	inBubble(t, func(ctx context.Context, b *bench) {
		b.set(func() { b.prospect = gang.Prospect{State: gang.Queued, Position: 3} })
		views := []video.View{b.ask(ctx, sea("one")), b.ask(ctx, sea("two"))}
		synctest.Wait()
		if waits := b.leader().Waits(ctx, views); waits[0].Position != 3 || waits[1].Position != 3 || b.called("prospects") != 1 {
			t.Errorf("%d queries for %+v", b.called("prospects"), waits)
		}
	})
}

func TestPreview_IsCurrentAndSubmitsNothing(t *testing.T) {
	inBubble(t, func(ctx context.Context, b *bench) {
		plan, err := b.leader().Estimate(ctx, "a", &video.Request{Prompt: "a boat"})
		if err != nil {
			t.Fatal(err)
		}
		for position := 1; position <= 2; position++ {
			start := time.Now().Add(time.Duration(position) * time.Minute).UnixMilli()
			b.set(func() { b.opening = gang.Opening{Position: position, Parallel: 1, Ready: []int64{start}, Slowdown: 1} })
			if w := b.leader().Preview(ctx, "a", plan); w.Position != position || w.Start != start || w.End != start+plan.RunMillis {
				t.Errorf("at position %d: %+v", position, w)
			}
		}
		if len(b.gangs) > 0 {
			t.Errorf("%d gangs were submitted", len(b.gangs))
		}
	})
}
