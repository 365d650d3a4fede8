package video

import (
	"bytes"
	"maps"
	"slices"
	"strings"

	"github.com/gangd/gangd/internal/gang"
)

// checkWrite validates a write to a video's record against the previous version.
func (w *world) checkWrite(id ID, c gang.Change) {
	old := w.lastWritten[id]
	if c.Value == nil {
		if _, archived := w.archive[id]; !archived && !old.Deleted {
			w.t.Fatalf("%s was removed from Consul, but is neither archived nor deleted", id)
		}
		return
	}
	r, err := Decode(c.Key, c.Value)
	if err != nil {
		w.t.Fatalf("%v", err)
	}
	w.lastWritten[id] = r
	for _, gangID := range id.GangIDs() {
		isNeeded := gangID == r.GangID() && !r.State.Terminal()
		if g := w.gangs[gangID]; !isNeeded && g != nil && !g.State.Terminal() {
			w.t.Fatalf("%s is %s with gang %s, while gang %s is %s", id, r.State, r.GangID(), gangID, g.State)
		}
	}
	if r.Deleted && r.State.Terminal() && bytes.Contains(c.Value, []byte("a sea")) {
		w.t.Fatalf("a deleted video still has its prompt: %s", c.Value)
	}
	if old == nil {
		return
	}
	if old.State.Terminal() && (r.State != old.State || r.Cost != old.Cost || r.Ended != old.Ended) {
		w.t.Fatalf("%s changed after it ended as %s; its state is now %s", id, old.State, r.State)
	}
	if r.Progress < old.Progress || r.GPUMillis < old.GPUMillis || r.Deleted != old.Deleted && old.Deleted {
		w.t.Fatalf("%s regressed to %s from %s", id, c.Value, gang.Encode(old))
	}
}

// checkInvariants verifies that the state machine's memory agrees with the records in Consul, and respects the tenant limits.
func (w *world) checkInvariants() {
	w.t.Helper()
	type sums struct {
		live, active, waiting int
		promised              Money
		promisedMs            int64
	}
	sumsByTenant := make(map[string]sums)
	live := 0
	for id, v := range w.machine.videos {
		r := &v.rec
		if !bytes.Equal(gang.Encode(r), w.kv[Key(id)]) {
			w.t.Fatalf("the state machine has %s, but Consul has %s", gang.Encode(r), w.kv[Key(id)])
		}
		if view, err := w.machine.View(id); err == nil {
			if view.Progress < w.seenProgress[id] {
				w.t.Fatalf("the progress of %s fell from %d %% to %d", id, w.seenProgress[id], view.Progress)
			}
			w.seenProgress[id] = view.Progress
		}
		if r.State.Terminal() {
			continue
		}
		live++
		s := sumsByTenant[r.Tenant]
		s.live++
		s.promised += r.Plan.Cost
		s.promisedMs += max(0, r.Plan.gpuMillis()-r.GPUMillis)
		if r.State == Queued {
			s.waiting++
		} else {
			s.active++
		}
		sumsByTenant[r.Tenant] = s
	}
	for name, t := range w.machine.tenants {
		got := sums{t.liveCount, t.activeCount, t.queued.Len(), t.reservedCost, t.reservedMillis}
		if got != sumsByTenant[name] {
			w.t.Fatalf("tenant %s has %v by its records, but %v by its counters", name, sumsByTenant[name], got)
		}
		l := t.limits
		var today Usage
		if u := t.days[DayOf(w.machine.now)]; u != nil {
			today = u.Usage
		}
		if l.Live > 0 && t.liveCount > l.Live || l.Active > 0 && t.activeCount > l.Active || l.Spend > 0 && today.Cost+t.reservedCost > l.Spend {
			w.t.Fatalf("tenant %s exceeds a limit: counters %v, limits %v, spent %s", name, got, l, today.Cost)
		}
		if t.queued.Len() > 0 && (l.Active == 0 || t.activeCount < l.Active) {
			w.t.Fatalf("tenant %s has a queued video and a free slot: %v", name, got)
		}
	}
	if live != w.machine.liveCount {
		w.t.Fatalf("%d videos are unfinished, but the counter is %d", live, w.machine.liveCount)
	}
}

// checkAccounts verifies that each video is charged once, and that all GPU time appears in a tenant's usage.
func (w *world) checkAccounts() {
	want, got := make(map[string]Usage), make(map[string]Usage)
	for _, r := range w.lastWritten {
		u := want[r.Tenant]
		u.GPUMillis += r.GPUMillis
		u.Cost += r.Cost
		switch {
		case r.State == Succeeded:
			u.Videos++
		case r.State.Terminal():
			u.Unsuccessful++
		}
		if r.State == Succeeded && r.Cost != r.Plan.Cost || r.State != Succeeded && r.State != Cancelled && r.Cost != 0 || r.Cost > r.Plan.Cost {
			w.t.Fatalf("%s is %s, and was wrongly charged %s of its price %s", r.ID, r.State, r.Cost, r.Plan.Cost)
		}
		want[r.Tenant] = u
	}
	for key, value := range w.kv {
		if !strings.HasPrefix(key, UsagePrefix) {
			continue
		}
		day, err := DecodeUsage(key, value)
		if err != nil {
			w.t.Fatalf("%v", err)
		}
		u := got[day.Tenant]
		u.GPUMillis += day.GPUMillis
		u.Cost += day.Cost
		u.Videos += day.Videos
		u.Unsuccessful += day.Unsuccessful
		got[day.Tenant] = u
	}
	unused := func(_ string, u Usage) bool { return u == Usage{} }
	maps.DeleteFunc(want, unused)
	maps.DeleteFunc(got, unused)
	if !maps.Equal(want, got) {
		w.t.Fatalf("usage should be %v, but is %v", want, got)
	}
}

// checkSettled verifies the properties that hold once the simulation has settled.
func (w *world) checkSettled() {
	for _, id := range slices.Sorted(maps.Keys(w.lastWritten)) {
		r := w.lastWritten[id]
		if !r.State.Terminal() {
			w.t.Fatalf("%s never finished: %s", id, gang.Encode(r))
		}
		if g := w.gangs[r.GangID()]; g != nil && !g.State.Terminal() {
			w.t.Fatalf("%s is %s, but its gang has not ended", id, r.State)
		}
		if shown := r.State == Succeeded && !r.Deleted; shown != w.published[id] {
			w.t.Fatalf("%s is %s, deleted = %t, published = %t; want it published exactly if it succeeded and is not deleted", id, r.State, r.Deleted, w.published[id])
		}
		if _, archived := w.archive[id]; archived && r.Deleted {
			w.t.Fatalf("%s was deleted, and is in the archive", id)
		}
		if !r.Deleted {
			w.checkEvents(r)
		}
	}
	w.checkAccounts()
}

func (w *world) checkEvents(r *Record) {
	finalEvent := EventFailed
	if r.State == Succeeded {
		finalEvent = EventCompleted
	}
	want := make(map[string][]string)
	if r.Tenant == "a" {
		want[finalEventsURL] = []string{finalEvent}
		want[allEventsURL] = []string{finalEvent}
		if r.Started != 0 {
			want[allEventsURL] = []string{EventInProgress, finalEvent}
		}
	}
	if r.Request.Webhook != "" {
		want[requestURL] = []string{finalEvent}
	}
	for _, url := range append(w.urls, requestURL) {
		var received []string
		for _, d := range w.received[url] {
			if d.Video == r.ID && !slices.Contains(received, d.Type) {
				received = append(received, d.Type)
			}
		}
		if !slices.Equal(received, want[url]) {
			w.t.Fatalf("%s received %v for %s, want %v", url, received, r.ID, want[url])
		}
	}
}
