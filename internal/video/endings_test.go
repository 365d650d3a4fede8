package video

import (
	"fmt"
	"slices"
	"strings"
	"testing"

	"github.com/gangd/gangd/gangd/client"
	"github.com/gangd/gangd/internal/gang"
	"github.com/gangd/gangd/internal/gang/ganginfo"
)

func (w *world) subscribe(id, tenant string, events ...string) {
	e := Endpoint{ID: id, Tenant: tenant, URL: "https://example.com/" + id, Events: events, Secrets: []string{"whsec_a"}}
	if resp, _ := w.call(func(reply int) Input { return Register{e, reply} }); resp.Err != nil {
		w.t.Fatalf("%v", resp.Err)
	}
}

// announce sends an Announce, and returns the deliveries that it starts.
func (w *world) announce(endings ...ganginfo.Ending) (started []Delivery) {
	w.tasks = nil
	w.call(func(reply int) Input { return Announce{endings, reply} })
	for _, a := range w.tasks {
		started = append(started, a.(Send).Delivery)
	}
	return started
}

func TestEndings_GoOnlyToTheTenantsSubscribedEndpoints(t *testing.T) {
	w := newWorld(t)
	w.subscribe("default", "a")
	w.subscribe("videos", "a", Events...)
	if len(w.subscribers) > 0 {
		t.Errorf("subscribers with only video webhooks = %q, want none", w.subscribers)
	}
	w.subscribe("gangs", "a", client.EventGangEnded)
	w.subscribe("arrays", "a", client.EventArrayEnded)
	w.subscribe("other", "b", GangEvents...)
	endings := []ganginfo.Ending{
		{ID: "train-k3v9qd2m", Name: "train", Tenant: "a", State: gang.Failed, ExitCode: 7, Labels: map[string]string{"run": "7"}, Accepted: 1000, Ended: 5000},
		{ID: "sweep-0p5c1d2m", Name: "sweep", Tenant: "a", State: gang.Failed, Why: "element 2: oops", Accepted: 1000, Ended: 9000,
			Elements: map[gang.State]int{gang.Succeeded: 3, gang.Failed: 2, gang.Cancelled: 1}},
	}
	var got []string
	for _, d := range w.announce(endings...) {
		got = append(got, d.Endpoint+" "+d.Body)
	}
	want := []string{
		`gangs {"id":"evt_train-k3v9qd2m","object":"event","created_at":5,"type":"gang.ended","data":{"id":"train-k3v9qd2m",` +
			`"name":"train","tenant":"a","state":"failed","labels":{"run":"7"},"exit_code":7,"accepted_at":1,"ended_at":5}}`,
		`arrays {"id":"evt_sweep-0p5c1d2m","object":"event","created_at":9,"type":"array.ended","data":{"id":"sweep-0p5c1d2m",` +
			`"name":"sweep","tenant":"a","state":"failed","why":"element 2: oops","accepted_at":1,"ended_at":9,` +
			`"elements":{"total":6,"succeeded":3,"failed":2,"cancelled":1}}}`,
	}
	if !slices.Equal(got, want) {
		t.Errorf("sent:\n%s\nwant:\n%s", strings.Join(got, "\n"), strings.Join(want, "\n"))
	}
	if again := w.announce(endings...); len(again) > 0 {
		t.Errorf("a repeated announcement sent %v, want nothing", again)
	}
	w.call(func(reply int) Input { return Unregister{"other", reply} })
	if !slices.Equal(w.subscribers, []string{"a"}) {
		t.Errorf("subscribers = %q, want only tenant a", w.subscribers)
	}
}

// The test world checks the size of each transaction that it commits.
func TestEndings_LargestEventFitsSizeLimits(t *testing.T) {
	const maxBodyBytes = 20_000 // the limit of package webhook
	w := newWorld(t)
	for i := range maxEndpoints {
		w.subscribe(fmt.Sprint("wh_", i), "a", client.EventGangEnded)
	}
	ending := ganginfo.Ending{ID: "train-k3v9qd2m", Tenant: "a", Why: strings.Repeat("<", 5000), Labels: make(map[string]string)}
	for i := range gang.MaxLabels {
		ending.Labels[fmt.Sprintf("%0*d", gang.MaxLabelLen, i)] = strings.Repeat("<", gang.MaxLabelValueBytes)
	}
	started := w.announce(ending)
	if len(started) != maxEndpoints {
		t.Fatalf("%d deliveries started, want one per endpoint", len(started))
	}
	if size := len(started[0].Body); size > maxBodyBytes {
		t.Errorf("the body has %d bytes, want at most maxBodyBytes", size)
	}
}

func TestEndings_DisablesUnresponsiveEndpoint(t *testing.T) {
	w := newWorld(t)
	w.subscribe("dead", "a", client.EventGangEnded)
	endings := make([]ganginfo.Ending, maxPending+10)
	for i := range endings {
		endings[i] = ganginfo.Ending{ID: gang.ID(fmt.Sprintf("train-%08d", i)), Tenant: "a"}
	}
	w.announce(endings...)
	w.restart()
	if e, err := w.machine.Endpoint("dead"); err != nil || e.Disabled == "" || len(w.kv) != 1+maxPending {
		t.Errorf("Consul has %d records, and the endpoint is %+v, %v; want a disabled endpoint with maxPending deliveries", len(w.kv), e, err)
	}
}
