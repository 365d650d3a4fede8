package video

import (
	"errors"
	"fmt"
	"testing"
	"time"
)

func TestLimits_RefuseRequestsUntilFreed(t *testing.T) {
	cost := request("a", "1", nil).Plan.Cost
	for _, test := range []struct {
		limits Limits
		quota  bool
		frees  func(*world, ID)
	}{
		{Limits{Live: 2}, false, func(w *world, id ID) { w.cancel(id) }},
		{Limits{PerMinute: 2}, false, func(w *world, _ ID) { w.tick(30 * time.Second) }},
		{Limits{Spend: 3*cost - 1}, true, func(w *world, id ID) { w.cancel(id) }},
		{Limits{Spend: 3*cost - 1}, true, func(w *world, _ ID) { w.settle(); w.tick(12 * time.Hour) }},
		{Limits{GPUSeconds: 3*4*289 - 10}, true, func(w *world, id ID) { w.cancel(id) }},
	} {
		w := newWorld(t)
		w.cfg.Limits = map[string]Limits{"": test.limits}
		w.restart()
		id := w.mustCreate(request("a", "1", nil))
		w.mustCreate(request("a", "2", nil))
		var limit *LimitError
		if resp, _ := w.create(request("a", "3", nil)); !errors.As(resp.Err, &limit) || limit.Quota != test.quota || limit.RetryAfter <= 0 {
			t.Errorf("%+v: the third request = %v, want a LimitError with RetryAfter", test.limits, resp.Err)
		}
		if resp, _ := w.create(request("a", "1", nil)); resp.Err != nil || resp.Allowance.Limit != test.limits.PerMinute || resp.Allowance.Left != 0 {
			t.Errorf("%+v: a replay of the first request = %v with allowance %+v, want success and none left", test.limits, resp.Err, resp.Allowance)
		}
		w.mustCreate(request("b", "3", nil))
		test.frees(w, id)
		w.mustCreate(request("a", "4", nil))
	}
}

func TestLimits_ActiveLimitQueuesVideosInOrder(t *testing.T) {
	w := newWorld(t)
	w.cfg.Limits = map[string]Limits{"a": {Active: 1}}
	w.restart()
	var all []ID
	for i := range 4 {
		all = append(all, w.mustCreate(request("a", fmt.Sprint(i), nil)))
	}
	w.cancel(all[1])
	w.restart()
	for _, i := range []int{0, 2, 3} {
		w.tick(0)
		for _, id := range all[i+1:] {
			if w.lastWritten[id].State != Cancelled {
				w.requireState(id, Queued)
			}
		}
		w.runUntil(all[i], Succeeded)
	}
}

func TestPrune_RemovesOldRecordsAndIdleTenants(t *testing.T) {
	w := newWorld(t)
	w.register(allEventsURL)
	id := w.mustCreate(request("a", "1", nil))
	w.settle()
	days, _ := w.machine.UsageOf("a")
	if totals := w.machine.UsageSince(days[0].Day); len(totals) != 1 || totals[0].Videos != 1 || totals[0].Cost != days[0].Cost || w.machine.UsageSince("9999-01-01") != nil {
		t.Errorf("the totals are %+v, want those of %+v", totals, days)
	}
	w.delete(id)
	w.settle()
	w.tick(usageRetention + 24*time.Hour)
	w.call(func(reply int) Input { return Unregister{"we_0", reply} })
	w.tick(pruneInterval)
	if len(w.kv) > 0 || len(w.machine.tenants) > 0 {
		t.Errorf("%d records and %d tenants are left", len(w.kv), len(w.machine.tenants))
	}
	w.machine.UsageOf("nobody")
	if len(w.machine.tenants) > 0 {
		t.Error("reading an unknown tenant created it")
	}
}
