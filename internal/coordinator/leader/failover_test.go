package leader

import (
	"context"
	"errors"
	"maps"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/prometheus/client_golang/prometheus"

	"github.com/gangd/gangd/internal/gang"
)

func (h *harness) faultCount(t *testing.T) float64 { return h.counterValue(t, "gangd_faults_total") }

// counterValue returns the sum of a counter over all its labels.
func (h *harness) counterValue(t *testing.T, name string) (n float64) {
	t.Helper()
	r := prometheus.NewRegistry()
	if err := h.loop.cfg.Metrics.Register(r); err != nil {
		t.Fatal(err)
	}
	families, err := r.Gather()
	if err != nil {
		t.Fatal(err)
	}
	for _, f := range families {
		for _, m := range f.GetMetric() {
			if f.GetName() == name {
				n += m.GetCounter().GetValue()
			}
		}
	}
	return n
}

func TestFailover_LogsAndCountsCorruptRecord(t *testing.T) {
	withLoop(t, func(t *testing.T, ctx context.Context, h *harness) {
		h.withLock(func() {
			maps.Copy(h.kv, gangRecords("whole", gang.Queued, ""))
			h.kv["gangs/torn-00000000"] = []byte(`{"v":1,"id":"to`)
		})
		h.loseLock()
		h.waitForNextTerm(t, ctx)
		if a := mustRespond(t, h.startGet(ctx, "whole-00000000")); a.err != nil {
			t.Errorf("reading the intact gang: %v", a.err)
		}
		if a := mustRespond(t, h.startGet(ctx, "torn-00000000")); !errors.Is(a.err, gang.ErrNotFound) {
			t.Errorf("reading the damaged gang returned %v, want ErrNotFound", a.err)
		}
		if n := h.faultCount(t); n != 1 {
			t.Errorf("gangd_faults_total = %v, want 1", n)
		}
		for _, words := range []string{"gangs/torn-00000000", "15 bytes", "specs/torn-00000000"} {
			if !strings.Contains(h.log.String(), words) {
				t.Errorf("%q is not in the log: %s", words, h.log.String())
			}
		}
		if string(h.kv["gangs/torn-00000000"]) != `{"v":1,"id":"to` {
			t.Error("the damaged record was deleted or changed")
		}
	})
}

// The video API resubmits a video's missing gang under the same ID. If that gang's records are corrupt, only the
// video fails, and the leader keeps its term.
func TestFailover_ResubmittingCorruptVideoGangKeepsTerm(t *testing.T) {
	for what, corrupt := range map[string]func(kv map[string][]byte, id gang.ID){
		"its record is damaged":        func(kv map[string][]byte, id gang.ID) { kv[gang.RecordKey(id)] = []byte("{") },
		"its record is deleted":        func(kv map[string][]byte, id gang.ID) { delete(kv, gang.RecordKey(id)) },
		"its specification is damaged": func(kv map[string][]byte, id gang.ID) { kv[gang.SpecKey(id)] = []byte("{") },
		"its specification is deleted": func(kv map[string][]byte, id gang.ID) { delete(kv, gang.SpecKey(id)) },
	} {
		t.Run(what, func(t *testing.T) {
			withLoop(t, func(t *testing.T, ctx context.Context, h *harness) {
				spec := simSpec(8, 8)
				spec.Name = "video-3o0im9bc6v1k2f8q0a"
				spec.Video = "video_3o0im9bc6v1k2f8q0a5r7t4s9e"
				accepted, err := h.loop.Submit(ctx, []gang.Spec{spec})
				if err != nil {
					t.Fatal(err)
				}
				h.withLock(func() { corrupt(h.kv, accepted[0].ID) })
				h.loseLock()
				h.waitForNextTerm(t, ctx)
				time.Sleep(time.Minute) // virtual time, in which the leader learns which lanes run on which nodes
				terms := h.campaignCount()
				var refused *gang.RefusedError
				if _, err := h.loop.Submit(ctx, []gang.Spec{spec}); !errors.As(err, &refused) {
					t.Errorf("resubmitting the gang returned %v, want a refusal", err)
				}
				if _, err := h.loop.Submit(ctx, []gang.Spec{simSpec(8, 8)}); err != nil {
					t.Errorf("submitting another gang: %v", err)
				}
				if after := h.campaignCount(); after != terms {
					t.Errorf("%d leaders have lost their terms", after-terms)
				}
			})
		})
	}
}

// The repair must be written, so that the next term also finds the lane's GPUs held.
func TestFailover_PersistsRepairs(t *testing.T) {
	withLoop(t, func(t *testing.T, ctx context.Context, h *harness) {
		h.withLock(func() {
			maps.Copy(h.kv, gangRecords("0", gang.Running, gang.LaneBusy))
			h.kv[laneKeyOf("0")] = []byte("{")
		})
		h.loseLock()
		time.Sleep(2 * minTermBackoff) // virtual time
		synctest.Wait()
		h.withLock(func() {
			if l, err := gang.DecodeLane(laneKeyOf("0"), h.kv[laneKeyOf("0")]); err != nil || l.State != gang.LaneLost {
				t.Errorf("the lane's record is %s, %v", h.kv[laneKeyOf("0")], err)
			}
			if r, err := gang.DecodeRecord("gangs/0-00000000", h.kv["gangs/0-00000000"]); err != nil || r.State == gang.Running {
				t.Errorf("the gang's record is %+v, %v", r, err)
			}
		})
	})
}

// An agent that is too old for a record keeps campaigning with backoff, and leads once the record is gone.
func TestFailover_RefusesNewerSchema(t *testing.T) {
	withLoop(t, func(t *testing.T, ctx context.Context, h *harness) {
		h.withLock(func() { h.kv["gangs/new-00000000"] = []byte(`{"v":99}`) })
		h.loseLock()
		before := h.campaignCount()
		time.Sleep(time.Minute) // virtual time
		synctest.Wait()
		if h.loop.Leading() {
			t.Error("the agent leads despite a record with a newer schema")
		}
		if n := h.campaignCount() - before; n > 20 {
			t.Errorf("%d campaigns in a minute", n)
		}
		h.withLock(func() { delete(h.kv, "gangs/new-00000000") })
		h.waitForNextTerm(t, ctx)
	})
}
