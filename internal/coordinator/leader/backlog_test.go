package leader

import (
	"context"
	"fmt"
	"slices"
	"testing"
	"testing/synctest"
	"time"

	"github.com/gangd/gangd/internal/coordinator"
	"github.com/gangd/gangd/internal/coordinator/msg"
	"github.com/gangd/gangd/internal/gang"
	"github.com/gangd/gangd/internal/gang/ganginfo"
)

type stalledArchive struct{ noArchive }

func (stalledArchive) Keep(ctx context.Context, _ ganginfo.Status) error {
	<-ctx.Done()
	return ctx.Err()
}

func TestResults_DoNotWaitForTheArchive(t *testing.T) {
	withWriter(t, func(h *harness, w *writer, _ <-chan msg.Input) {
		h.loop.cfg.Archive = stalledArchive{}
		for i := range 2 * maxCalls {
			w.perform(msg.ArchiveGang{Gang: ganginfo.Status{Record: gang.Record{ID: gang.ID(fmt.Sprint(i))}}})
		}
		synctest.Wait()
		w.perform(msg.Publish{Run: msg.Run{Gang: "sea-00000000", Attempt: 1}})
		synctest.Wait()
		h.withLock(func() {
			if !slices.Contains(h.calls, "publish gangs/sea-00000000.json") {
				t.Errorf("calls: %v", h.calls)
			}
		})
	})
}

func TestGauges_AreSampledLessOftenWithManyGangs(t *testing.T) {
	var found msg.Restored
	for i := range 20_000 {
		found.Gangs = append(found.Gangs, &gang.Record{ID: gang.ID(fmt.Sprint(i)), Seq: uint64(i), State: gang.Failed})
	}
	m := NewMetrics()
	core := coordinator.NewCore(newHarness().loop.coreConfig())
	start := time.Unix(1_800_000_000, 0)
	core.Step(start, found)
	for second, want := range []bool{true, false, true} {
		now := start.Add(time.Duration(second) * time.Second)
		core.Step(now)
		m.observe(core.View())
		if m.observedAt.Equal(now) != want {
			t.Errorf("after %d s, the last sample is from %s", second, m.observedAt)
		}
	}
}
