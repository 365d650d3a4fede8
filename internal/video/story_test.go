package video

import (
	"bytes"
	"errors"
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/gangd/gangd/internal/gang"
)

func (w *world) mustCreate(r Record) ID {
	w.t.Helper()
	a, _ := w.create(r)
	if a.Err != nil || a.Replayed {
		w.t.Fatalf("asked for a video: %v, replayed: %t", a.Err, a.Replayed)
	}
	return a.Video.ID
}

func (w *world) requireState(id ID, want State) {
	w.t.Helper()
	if v, err := w.machine.View(id); err != nil || v.State != want {
		w.t.Fatalf("%s is %s, %v; want it %s", id, v.State, err, want)
	}
}

// runUntil runs the simulation until a video is in the given state.
func (w *world) runUntil(id ID, want State) {
	w.t.Helper()
	for w.last[id].State != want {
		if !w.advance() {
			w.t.Fatalf("%s never is %s, it is %s", id, want, w.last[id].State)
		}
	}
}

func TestLifecycle_Succeeds(t *testing.T) {
	w := newWorld(t)
	w.register(allEventsURL)
	id := w.mustCreate(request("a", "1", nil))
	for _, state := range []State{Moderating, Scheduled, Running, Validating, Publishing, Succeeded} {
		w.runUntil(id, state)
	}
	w.settle()
	w.checkEnd()
	v, err := w.machine.View(id)
	if err != nil || v.Progress != 100 || v.Cost != v.Plan.Cost || v.Expires != v.Ended+w.cfg.Keep.Milliseconds() || v.Files == nil {
		t.Errorf("it is %+v, %v", v, err)
	}
}

// maxEvents exceeds the number of simulated events in a video's lifecycle.
const maxEvents = 60

func TestDelete_IsPermanentAtAnyPoint(t *testing.T) {
	for moment := range maxEvents {
		for _, crash := range []bool{false, true} {
			w := newWorld(t)
			id := w.mustCreate(request("a", "1", nil))
			for range moment {
				w.advance()
			}
			if a, _ := w.delete(id); a.Err != nil {
				t.Fatal(a.Err)
			}
			if crash {
				w.restart()
				w.tick(0)
			}
			w.settle()
			if _, err := w.machine.View(id); !errors.Is(err, ErrNotFound) {
				t.Fatalf("deleted at moment %d it is there: %v", moment, err)
			}
			w.checkEnd()
			if a, _ := w.delete(id); !errors.Is(a.Err, ErrNotFound) {
				t.Fatalf("deleted twice: %v", a.Err)
			}
		}
	}
}

// The cancellation points include those at which the gang is being submitted, and is running.
func TestCancel_StopsTheGangFirstAtAnyPoint(t *testing.T) {
	outcomes := make(map[State]int)
	for moment := range maxEvents {
		for _, crash := range []bool{false, true} {
			w := newWorld(t)
			w.cfg.ChargeCancelled = crash
			w.restart()
			id := w.mustCreate(request("a", "1", nil))
			for range moment {
				w.advance()
			}
			a, _ := w.cancel(id)
			if crash {
				w.restart()
				w.tick(0)
			}
			w.settle()
			r := w.last[id]
			outcomes[r.State]++
			if (r.State == Cancelled) != (a.Err == nil) || a.Err != nil && !errors.Is(a.Err, ErrEnded) {
				t.Fatalf("cancelled at moment %d: %v, and it is %s", moment, a.Err, r.State)
			}
			if r.State == Cancelled && r.Cost != 0 && !crash || r.Cost > r.Plan.Cost {
				t.Errorf("cancelled at moment %d it costs %s", moment, r.Cost)
			}
			w.checkEnd()
			if again, _ := w.cancel(id); again.Replayed != (r.State == Cancelled) {
				t.Errorf("cancelled again: %+v", again)
			}
		}
	}
	if outcomes[Cancelled] < maxEvents/4 || outcomes[Succeeded] < maxEvents/4 || len(outcomes) != 2 {
		t.Errorf("the moments are not those of a life: %v", outcomes)
	}
}

func TestCancel_LeaksNoTenantSlots(t *testing.T) {
	w := newWorld(t)
	w.cfg.Limits = map[string]Limits{"a": {Live: 8, Active: 2}}
	w.cfg.MaxEnded = 4
	w.restart()
	for i := range 1000 {
		id := w.mustCreate(request("a", fmt.Sprint(i), nil))
		for range i % 23 {
			w.advance()
		}
		w.cancel(id)
		if i%6 == 5 {
			w.settle()
			w.tick(time.Second)
		}
	}
	w.settle()
	if a := w.machine.tenants["a"]; a.live != 0 || a.active != 0 || a.waiting.Len() != 0 || a.reservedCost != 0 {
		t.Errorf("%d live, %d are in the works, %d wait, %s are promised", a.live, a.active, a.waiting.Len(), a.reservedCost)
	}
	w.requireState(w.mustCreate(request("a", "last", nil)), Moderating)
}

func TestRetry_WithIdempotencyKey(t *testing.T) {
	w := newWorld(t)
	first := request("a", "1", nil)
	id := w.mustCreate(first)
	again := func(r Record, wantErr error) {
		t.Helper()
		if a, _ := w.create(r); !errors.Is(a.Err, wantErr) || wantErr == nil && (a.Video.ID != id || !a.Replayed) {
			t.Errorf("%v, replayed: %t, %v", a.Video.ID, a.Replayed, a.Err)
		}
	}
	other := request("a", "1", func(r *Request) { r.Prompt = "a sea, at night" })
	again(first, nil)
	again(other, ErrKeyTaken)
	w.restart()
	again(first, nil)
	w.settle()
	again(first, nil)
	again(other, ErrKeyTaken)
	w.delete(id)
	again(first, ErrKeyTaken)
	w.settle()
	w.tick(deletedKeyTTL - time.Minute)
	again(first, ErrKeyTaken)
	w.tick(2 * time.Minute)
	if w.machine.Knows(id) || w.kv[Key(id)] != nil {
		t.Error("what was deleted stays for ever")
	}
	if b := w.mustCreate(request("b", "1", nil)); b == id {
		t.Error("two tenants have one video")
	}
}

// SDKs retry a request that got no response, and send no idempotency key.
func TestRetry_WithoutKeyCreatesOneVideo(t *testing.T) {
	w := newWorld(t)
	createKeyless := func(key string, again bool) Answer {
		r := request("a", key, func(r *Request) { r.Prompt = "the same sea" })
		a, _ := w.call(func(reply int) Input { return Create{Record: r, Again: again, Reply: reply} })
		return a
	}
	first := createKeyless("x", false)
	if a := createKeyless("y", true); a.Video.ID != first.Video.ID || !a.Replayed {
		t.Errorf("a retry makes %s beside %s", a.Video.ID, first.Video.ID)
	}
	second := createKeyless("z", false)
	if second.Replayed || second.Video.ID == first.Video.ID {
		t.Error("who asks twice for the same has one video")
	}
	w.tick(retryWindow)
	if a := createKeyless("late", true); a.Replayed {
		t.Error("a retry is taken for one of long ago")
	}
}

func TestReview_WaitsForUnavailableModeration(t *testing.T) {
	for _, recovers := range []bool{true, false} {
		w := newWorld(t)
		w.forced["moderation"] = "is away"
		id := w.mustCreate(request("a", "1", nil))
		reviews := 0
		for range 59 {
			reviews += len(w.tasks)
			w.settle()
			w.requireState(id, Moderating)
			w.tick(time.Minute)
		}
		if reviews < 30 || reviews > 59 {
			t.Errorf("in an hour it was asked for %d times", reviews)
		}
		if recovers {
			delete(w.forced, "moderation")
		}
		w.settle()
		w.tick(time.Minute)
		w.settle()
		if r := w.last[id]; recovers != (r.State == Succeeded) || !recovers && (r.State != Failed || r.Failure.Code != CodeNotModerated || r.Cost != 0) {
			t.Errorf("moderation comes back: %t, and the video is %s", recovers, r.State)
		}
		w.checkEnd()
	}
}

func TestReview_StoreOutageOutlastsModerationWait(t *testing.T) {
	w := newWorld(t)
	w.forced["moderation"] = "cannot fetch the image"
	id := w.mustCreate(request("a", "1", nil))
	for range 90 {
		w.settle()
		w.tick(time.Minute)
	}
	w.requireState(id, Moderating)
	delete(w.forced, "moderation")
	w.tick(time.Minute)
	w.settle()
	w.requireState(id, Succeeded)
}

func TestOutbox_RetriesUnavailableReceiver(t *testing.T) {
	w := newWorld(t)
	w.register(allEventsURL, finalEventsURL)
	w.forced[allEventsURL] = "is down"
	for i := range 2 * maxSending {
		w.mustCreate(request("a", fmt.Sprint(i), nil))
	}
	w.settle()
	for id := range w.last {
		w.requireState(id, Succeeded)
	}
	if n := len(w.received[finalEventsURL]); n != 2*maxSending {
		t.Errorf("who is up heard of %d videos", n)
	}
	for range 100 { // a receiver that stays down must not cause a flood of attempts
		w.tick(time.Second)
		if len(w.tasks) > maxSending {
			t.Fatalf("%d are under way to who is down", len(w.tasks))
		}
		w.settle()
	}
	w.restart()
	delete(w.forced, allEventsURL)
	for range 3 {
		w.tick(2 * time.Minute)
		w.settle()
	}
	w.checkEnd()
	if n := len(w.received[allEventsURL]); n != 4*maxSending {
		t.Errorf("who was down heard %d events, want each once", n)
	}
}

func TestOutbox_DisablesEndpointOn410(t *testing.T) {
	w := newWorld(t)
	w.register(allEventsURL)
	w.forced[allEventsURL] = "is gone"
	id := w.mustCreate(request("a", "1", nil))
	w.settle()
	endpoints, sent := w.machine.Mail("a")
	if len(endpoints) != 1 || !strings.Contains(endpoints[0].Disabled, "410") || endpoints[0].Secrets != nil || len(sent) != 1 || sent[0].Status != 410 {
		t.Fatalf("it is %+v, and was sent %+v", endpoints, sent)
	}
	w.mustCreate(request("a", "2", nil))
	w.settle()
	w.tick(time.Hour)
	if len(w.tasks) > 0 {
		t.Errorf("it is sent %v", w.tasks)
	}
	if a, _ := w.call(func(reply int) Input { return Resend{sent[0].ID, reply} }); a.Err == nil {
		t.Error("it is sent again what it did not want")
	}
	delete(w.forced, allEventsURL)
	w.register(allEventsURL)
	if a, _ := w.call(func(reply int) Input { return Resend{sent[0].ID, reply} }); a.Err != nil {
		t.Error(a.Err)
	}
	w.settle()
	if got := w.received[allEventsURL]; len(got) != 1 || got[0].Video != id || got[0].Type != EventInProgress {
		t.Errorf("it is there again, and hears %v", got)
	}
}

func TestOutbox_DeliversToPerRequestURL(t *testing.T) {
	w := newWorld(t)
	id := w.mustCreate(request("a", "1", func(r *Request) { r.Webhook = requestURL }))
	w.mustCreate(request("a", "2", nil))
	w.settle()
	if got := w.received[requestURL]; len(got) != 1 || got[0].Video != id || got[0].Type != EventCompleted {
		t.Errorf("it hears %v", got)
	}
	for key := range w.kv {
		if strings.HasPrefix(key, EndpointPrefix) || strings.HasPrefix(key, DeliveryPrefix) {
			t.Errorf("%s stays", key)
		}
	}
	w.machine.tenants["a"].perRequestEndpoints = maxPending // as if this many were undelivered
	w.requireState(w.mustCreate(request("a", "3", func(r *Request) { r.Webhook = requestURL })), Moderating)
	w.settle()
	if n := len(w.received[requestURL]); n != 1 {
		t.Errorf("it hears %d events", n)
	}
}

// Each request can name a different unresponsive host. Requests to those hosts must not delay other tenants' events.
func TestOutbox_PerRequestURLsShareOneQueue(t *testing.T) {
	w := newWorld(t)
	const videos = 10 * maxSending
	for i := range videos {
		id := w.mustCreate(request("a", fmt.Sprint(i), func(r *Request) { r.Webhook = fmt.Sprintf("https://%d.example/", i) }))
		w.cancel(id)
	}
	inFlight := func() (out []Send) {
		for _, a := range w.tasks {
			if s, is := a.(Send); is {
				out = append(out, s)
			}
		}
		return out
	}
	sent := inFlight()
	if len(sent) != maxSending {
		t.Fatalf("%d are under way", len(sent))
	}
	for _, s := range sent { // removing an endpoint during a delivery must not leak its slot
		w.call(func(reply int) Input { return Unregister{s.Delivery.Endpoint, reply} })
	}
	if n := len(inFlight()); n != 2*maxSending {
		t.Errorf("%d are under way in the place of those that were removed", n-maxSending)
	}
	w.settle()
	if len(w.received) != videos || len(w.machine.deliveries) > 0 || w.machine.tenants["a"].perRequestQueue.sending != 0 {
		t.Errorf("%d addresses heard, %d events are left, %d under way", len(w.received), len(w.machine.deliveries), w.machine.tenants["a"].perRequestQueue.sending)
	}
}

func TestLifecycle_IgnoresStaleInputsAfterTheEnd(t *testing.T) {
	w := newWorld(t)
	succeeded := w.mustCreate(request("a", "1", nil))
	w.settle()
	cancelled := w.mustCreate(request("a", "2", nil))
	w.runUntil(cancelled, Running)
	w.cancel(cancelled)
	w.settle()
	for _, id := range []ID{succeeded, cancelled} {
		before := w.kv[Key(id)]
		for _, row := range gang.Transitions() {
			w.step(GangSeen{id, gang.Status{Record: gang.Record{State: row.From, Artifact: &gang.Artifact{Key: "x"}}, Progress: &gang.Progress{Step: 1, Steps: 2}}})
		}
		w.step(GangGone{id}, Reviewed{ID: id}, Started{ID: id}, Started{id, gang.Refuse("no")}, Stopped{ID: id}, Stopped{id, gang.ErrNotFound},
			Inspected{ID: id}, Published{ID: id}, Published{id, errUnavailable})
		w.settle()
		if after := w.kv[Key(id)]; !bytes.Equal(before, after) {
			t.Errorf("it was %s, and is %s", before, after)
		}
	}
	w.checkEnd()
}

func TestLifecycle_PreemptionIsNotAFailure(t *testing.T) {
	w := newWorld(t)
	w.steps = 100
	id := w.mustCreate(request("a", "1", nil))
	progress := 0
	for range 3 * infraRetries {
		w.runUntil(id, Running)
		for range 6 {
			w.tick(progressInterval)
			w.advance()
		}
		w.forced["the gang"] = "is preempted"
		w.runUntil(id, Scheduled)
		delete(w.forced, "the gang")
		if w.last[id].Progress < progress {
			t.Fatalf("%d %% were done, and now %d", progress, w.last[id].Progress)
		}
		progress = w.last[id].Progress
	}
	w.settle()
	w.checkEnd()
	w.requireState(id, Succeeded)
	if progress == 0 || w.last[id].Attempt != 3*infraRetries+1 || len(w.specs) != 1 {
		t.Errorf("it has come to %d %%, with %d attempts of %d gangs", progress, w.last[id].Attempt, len(w.specs))
	}
}

func TestArchive_TakesOldestVideosFirst(t *testing.T) {
	w := newWorld(t)
	w.cfg.MaxEnded = 3
	w.restart()
	w.forced["the blob store"] = "does it"
	var all []ID
	for i := range 8 {
		all = append(all, w.mustCreate(request("a", fmt.Sprint(i), nil)))
		w.settle()
		w.now = w.now.Add(time.Second)
	}
	w.forced["the blob store"] = "is away"
	for range 10 {
		w.tick(time.Minute)
		w.settle()
	}
	for _, id := range all {
		w.requireState(id, Succeeded)
	}
	delete(w.forced, "the blob store")
	w.tick(time.Minute)
	w.settle()
	for i, id := range all {
		if _, kept := w.archive[id]; kept != (i < 5) || w.machine.Knows(id) == kept {
			t.Errorf("video %d is in the archive: %t, and in Consul: %t", i, kept, w.machine.Knows(id))
		}
	}
	w.checkEnd()
}

func TestArchive_KeepsEachTenantsShareInConsul(t *testing.T) {
	w := newWorld(t)
	w.cfg.MaxEnded = 10
	w.restart()
	for i := range 3 {
		w.mustCreate(request("b", fmt.Sprint(i), nil))
	}
	w.settle()
	for i := range 100 {
		w.cancel(w.mustCreate(request("a", fmt.Sprint(i), nil)))
		w.tick(time.Second)
		w.settle()
	}
	for tenant, want := range map[string]int{"a": 7, "b": 3} {
		if page, err := w.machine.List(Selection{Tenant: tenant, Limit: 100}); err != nil || len(page.Videos) != want {
			t.Errorf("%s has %d videos in its list, want %d", tenant, len(page.Videos), want)
		}
	}
	w.checkEnd()
}

func TestArchive_LongOutageRefusesNewVideos(t *testing.T) {
	snapshot := Found{}
	for i := range maxArchiveBacklog + 2 {
		r := request("a", "1", nil)
		r.ID = NewID(secret, "a", fmt.Sprint(i))
		r.Seq = uint64(i + 1)
		r.State = Failed
		r.Erased = true
		snapshot.Videos = append(snapshot.Videos, &r)
	}
	m := NewDesk(Config{MaxLive: 10, MaxEnded: 1}, noon, snapshot)
	archiving := 0
	for _, a := range m.Step(noon, Tick{}).Actions {
		if a, is := a.(Archive); is {
			archiving++
			m.Step(noon, Archived{a.Record.ID, errUnavailable})
		}
	}
	if archiving != maxArchiving || len(m.videos) != maxArchiveBacklog+2 {
		t.Errorf("%d are on their way, %d are here", archiving, len(m.videos))
	}
	create := func() error {
		actions := m.Step(noon, Create{Record: request("b", "1", nil)}).Actions
		return actions[len(actions)-1].(Answer).Err
	}
	if err := create(); !errors.Is(err, gang.ErrOverloaded) {
		t.Errorf("another one: %v", err)
	}
	m.Step(noon, Archived{ID: snapshot.Videos[0].ID})
	if err := create(); err != nil {
		t.Errorf("the archive is back: %v", err)
	}
}

func TestDelete_RemovesPromptFromRecord(t *testing.T) {
	for outcome, forced := range map[State][2]string{
		Succeeded: {"the video", "is good"}, Rejected: {"moderation", "flags it"}, Failed: {"the gang", "fails"},
	} {
		w := newWorld(t)
		w.forced[forced[0]] = forced[1]
		id := w.mustCreate(request("a", "1", func(r *Request) {
			r.Negative = "a sea of people"
			r.Metadata = map[string]string{"for": "a sea"}
			r.Webhook = "https://a sea"
		}))
		w.settle()
		w.tick(time.Second) // lets its cleanup run
		w.requireState(id, outcome)
		w.delete(id)
		w.settle()
		if text := string(w.kv[Key(id)]); strings.Contains(text, "sea") || strings.Contains(text, "whsec") || !strings.Contains(text, `"erased":true`) {
			t.Errorf("it was %s, and of it is left %s", outcome, text)
		}
		w.checkAccounts()
	}
}

func TestLifecycle_ExpiresAtDeadline(t *testing.T) {
	for _, state := range []State{Moderating, Scheduled, Running, Validating, Publishing} {
		w := newWorld(t)
		id := w.mustCreate(request("a", "1", func(r *Request) { r.DeadlineSeconds = 60 }))
		w.runUntil(id, state)
		w.tick(59 * time.Second)
		w.requireState(id, state)
		w.tick(time.Second)
		w.settle()
		want := Expired
		if state == Publishing {
			want = Succeeded
		}
		w.requireState(id, want)
		w.checkEnd()
	}
}

func TestRetention_RemovesFilesWhenTheyExpire(t *testing.T) {
	w := newWorld(t)
	id := w.mustCreate(request("a", "1", nil))
	w.settle()
	w.tick(w.cfg.Keep - time.Second)
	w.settle()
	if !w.published[id] {
		t.Error("its files went too soon")
	}
	w.restart()
	w.tick(0)
	w.tick(time.Second)
	w.settle()
	if r := w.last[id]; w.published[id] || !r.Erased || r.Files != nil || r.State != Succeeded {
		t.Errorf("its files stay: %+v", r)
	}
}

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
		if a, _ := w.create(request("a", "3", nil)); !errors.As(a.Err, &limit) || limit.Quota != test.quota || limit.After <= 0 {
			t.Errorf("%+v: the third: %v", test.limits, a.Err)
		}
		if a, _ := w.create(request("a", "1", nil)); a.Err != nil || a.Allowance.Limit != test.limits.PerMinute || a.Allowance.Left != 0 {
			t.Errorf("%+v: the first again: %v, %+v is left", test.limits, a.Err, a.Allowance)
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
			if w.last[id].State != Cancelled {
				w.requireState(id, Queued)
			}
		}
		w.runUntil(all[i], Succeeded)
	}
}

func TestLifecycle_ContinuesAfterClockIsSetBack(t *testing.T) {
	w := newWorld(t)
	w.forced["moderation"] = "is away"
	id := w.mustCreate(request("a", "1", nil))
	w.settle()
	w.now = w.now.Add(-24 * time.Hour)
	delete(w.forced, "moderation")
	w.tick(0)
	w.tick(2 * minRetryDelay)
	w.settle()
	w.requireState(id, Succeeded)
}

func TestList_Paginates(t *testing.T) {
	w := newWorld(t)
	var all []ID
	for i := range 7 {
		all = append(all, w.mustCreate(request([]string{"a", "b"}[i%2], fmt.Sprint(i), nil)))
	}
	w.delete(all[2])
	for _, test := range []struct {
		want Selection
		ids  []ID
		more bool
	}{
		{Selection{Limit: 3}, []ID{all[6], all[5], all[4]}, true},
		{Selection{Limit: 3, After: all[4]}, []ID{all[3], all[1], all[0]}, false},
		{Selection{Limit: 2, Oldest: true}, []ID{all[0], all[1]}, true},
		{Selection{Limit: 9, Oldest: true, Tenant: "a"}, []ID{all[0], all[4], all[6]}, false},
		{Selection{Limit: 9, Tenant: "a", After: all[2]}, []ID{all[0]}, false},
		{Selection{Limit: 9, Tenant: "b", After: all[1]}, nil, false},
		{Selection{Limit: 9, Tenant: "c"}, nil, false},
	} {
		page, err := w.machine.List(test.want)
		var ids []ID
		for _, v := range page.Videos {
			ids = append(ids, v.ID)
		}
		if err != nil || !slices.Equal(ids, test.ids) || page.More != test.more {
			t.Errorf("%+v: %v, more: %t, %v", test.want, ids, page.More, err)
		}
	}
	if _, err := w.machine.List(Selection{Tenant: "b", After: all[0]}); !errors.Is(err, ErrNotFound) {
		t.Errorf("after another tenant's: %v", err)
	}
}

func TestPrune_RemovesOldRecordsAndIdleTenants(t *testing.T) {
	w := newWorld(t)
	w.register(allEventsURL)
	id := w.mustCreate(request("a", "1", nil))
	w.settle()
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
		t.Error("to ask for a tenant makes one")
	}
}

func TestLifecycle_FailsAfterLongBlobStoreOutage(t *testing.T) {
	for what, forced := range map[string]string{"the blob store": "is away", "the video": "cannot be read"} {
		w := newWorld(t)
		w.forced[what] = forced
		id := w.mustCreate(request("a", "1", nil))
		w.settle()
		state := w.last[id].State
		w.tick(storageWait - time.Minute)
		w.settle()
		w.requireState(id, state)
		w.tick(2 * time.Minute)
		w.settle()
		w.requireState(id, Failed)
		if r := w.last[id]; r.Failure.Code != CodeStorage || r.Cost != 0 {
			t.Errorf("%s %s: %+v", what, forced, r.Failure)
		}
		delete(w.forced, what)
		w.tick(time.Minute)
		w.settle()
		w.checkEnd()
	}
}

// This happens if Consul is restored from a backup, for example.
func TestLifecycle_ResubmitsMissingGang(t *testing.T) {
	for _, cancelled := range []bool{false, true} {
		w := newWorld(t)
		id := w.mustCreate(request("a", "1", nil))
		w.runUntil(id, Running)
		delete(w.gangs, id)
		want := Succeeded
		if cancelled {
			w.cancel(id)
			want = Cancelled
		}
		w.step(GangGone{id})
		w.settle()
		w.requireState(id, want)
		w.checkEnd()
	}
}

func TestOutbox_DisablesEndpointWithFullBacklog(t *testing.T) {
	w := newWorld(t)
	w.register(allEventsURL)
	w.forced[allEventsURL] = "is down"
	for i := range maxPending {
		id := NewID(secret, "a", fmt.Sprint("before ", i))
		s := Delivery{Version: gang.SchemaVersion, ID: deliveryID(eventID(id, EventFailed), "we_0"), Endpoint: "we_0", Video: id, Seq: uint64(i + 1), Made: noon.UnixMilli()}
		w.kv[deliveryKey(s.ID)] = gang.Encode(s)
	}
	w.restart()
	w.runUntil(w.mustCreate(request("a", "1", nil)), Running)
	if e, err := w.machine.Endpoint("we_0"); err != nil || !strings.Contains(e.Disabled, "10000 events") || len(e.Secrets) != 1 {
		t.Errorf("it is %+v, %v", e, err)
	}
	if _, sent := w.machine.Mail(""); len(sent) != maxListed {
		t.Errorf("%d deliveries are shown", len(sent))
	}
	w.settle()
	w.tick(historyTTL + time.Minute)
	if _, sent := w.machine.Mail("a"); len(sent) != 0 {
		t.Errorf("%d events wait for it a day later", len(sent))
	}
}

func TestOutbox_RegistersAndLooksUpEndpoints(t *testing.T) {
	w := newWorld(t)
	register := func(tenant string, i int, secrets ...string) error {
		a, _ := w.call(func(reply int) Input {
			return Register{Endpoint{ID: fmt.Sprint("we_", i), Tenant: tenant, URL: finalEventsURL, Secrets: secrets}, reply}
		})
		return a.Err
	}
	for i := range maxEndpoints {
		if err := register("a", i, "old"); err != nil {
			t.Fatal(err)
		}
	}
	var refused *gang.RefusedError
	if err := register("a", maxEndpoints, "new"); !errors.As(err, &refused) {
		t.Errorf("one more: %v", err)
	}
	if err := register("b", 1, "new", "old"); !errors.Is(err, ErrNotFound) {
		t.Errorf("another tenant changes it: %v", err)
	}
	if err := register("a", maxEndpoints, "new", "old"); !errors.Is(err, ErrNotFound) {
		t.Errorf("one that was removed meanwhile has a new secret: %v", err)
	}
	if err := register("a", 1, "new", "old", "older"); err != nil {
		t.Errorf("another secret: %v", err)
	}
	if e, err := w.machine.Endpoint("we_1"); err != nil || e.Tenant != "a" || !slices.Equal(e.Secrets, []string{"new", "old"}) {
		t.Errorf("it is %+v, %v", e, err)
	}
	w.mustCreate(request("a", "1", func(r *Request) { r.Webhook = requestURL }))
	w.settle()
	_, sent := w.machine.Mail("a")
	if len(sent) != maxEndpoints {
		t.Fatalf("%d deliveries", len(sent))
	}
	if e, err := w.machine.EndpointOfDelivery(sent[0].ID); err != nil || e.Tenant != "a" {
		t.Errorf("a delivery is %q's, %v", e.Tenant, err)
	}
	if _, err := w.machine.EndpointOfDelivery("evt"); !errors.Is(err, ErrNotFound) {
		t.Error(err)
	}
	if _, err := w.machine.Endpoint("we"); !errors.Is(err, ErrNotFound) {
		t.Error(err)
	}
	for _, in := range []func(int) Input{
		func(reply int) Input { return Unregister{"we", reply} }, func(reply int) Input { return Resend{"evt", reply} },
	} {
		if a, _ := w.call(in); !errors.Is(a.Err, ErrNotFound) {
			t.Errorf("%v", a.Err)
		}
	}
}

func deletedVideos(n int) (snapshot Found) {
	for i := range n {
		r := request("a", "1", nil)
		r.ID = NewID(secret, "a", fmt.Sprint(i))
		r.Seq = uint64(i + 1)
		r.State = Failed
		r.Ended = noon.UnixMilli()
		r.Deleted = true
		r.Erased = true
		snapshot.Videos = append(snapshot.Videos, &r)
	}
	return snapshot
}

func TestArchive_BacklogOfDeletedVideosIsBounded(t *testing.T) {
	m := NewDesk(Config{MaxLive: 10, MaxEnded: 1}, noon, deletedVideos(maxDeleted+maxArchiveBacklog+1))
	next := &Create{Record: request("a", "1", nil)}
	if err := m.checkLimits(next); !errors.Is(err, gang.ErrOverloaded) {
		t.Errorf("with a full backlog: %v", err)
	}
	want := len(m.videos) - 3*maxArchiving
	for actions := slices.Clone(m.Step(noon, Tick{}).Actions); len(actions) > 0 && len(m.videos) > want; actions = actions[1:] {
		if a, is := actions[0].(Archive); is {
			actions = append(actions, m.Step(noon, Archived{a.Record.ID, nil}).Actions...)
		}
	}
	if err := m.checkLimits(next); err != nil || len(m.videos) != want {
		t.Errorf("%d videos remain after one tick: %v", len(m.videos), err)
	}
}

func TestArchive_TakesKeysOfExcessDeletedVideos(t *testing.T) {
	snapshot := deletedVideos(maxDeleted + 2)
	m := NewDesk(Config{MaxLive: 10, MaxEnded: 1}, noon, snapshot)
	for i, err := range []error{errUnavailable, nil} {
		now := noon.Add(time.Duration(i) * time.Minute)
		actions := m.Step(now, Tick{}).Actions
		if len(m.videos) != len(snapshot.Videos) {
			t.Fatal("a key was freed before the archive had it")
		}
		for _, a := range actions {
			if a, is := a.(Archive); is {
				m.Step(now, Archived{a.Record.ID, err})
			}
		}
	}
	if len(m.videos) != maxDeleted || m.Knows(snapshot.Videos[1].ID) || !m.Knows(snapshot.Videos[2].ID) {
		t.Errorf("%d are remembered", len(m.videos))
	}
}
