package video

import (
	"errors"
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/gangd/gangd/internal/gang"
)

func TestOutbox_RetriesUnavailableReceiver(t *testing.T) {
	w := newWorld(t)
	w.register(allEventsURL, finalEventsURL)
	w.forced[allEventsURL] = "is down"
	for i := range 2 * maxSending {
		w.mustCreate(request("a", fmt.Sprint(i), nil))
	}
	w.settle()
	for id := range w.lastWritten {
		w.requireState(id, Succeeded)
	}
	if n := len(w.received[finalEventsURL]); n != 2*maxSending {
		t.Errorf("the healthy receiver got events for %d videos, want all of them", n)
	}
	for range 100 { // a receiver that stays down must not cause a flood of attempts
		w.tick(time.Second)
		if len(w.tasks) > maxSending {
			t.Fatalf("%d deliveries are in flight to the failing receiver", len(w.tasks))
		}
		w.settle()
	}
	w.restart()
	delete(w.forced, allEventsURL)
	for range 3 {
		w.tick(2 * time.Minute)
		w.settle()
	}
	w.checkSettled()
	if n := len(w.received[allEventsURL]); n != 4*maxSending {
		t.Errorf("the recovered receiver got %d events, want each once", n)
	}
}

func TestOutbox_DisablesEndpointOn410(t *testing.T) {
	w := newWorld(t)
	w.register(allEventsURL)
	w.forced[allEventsURL] = "is gone"
	id := w.mustCreate(request("a", "1", nil))
	w.settle()
	endpoints, deliveries := w.machine.Webhooks("a")
	if len(endpoints) != 1 || !strings.Contains(endpoints[0].Disabled, "410") || endpoints[0].Secrets != nil || len(deliveries) != 1 || deliveries[0].Status != 410 {
		t.Fatalf("got the endpoints %+v and the deliveries %+v; want one endpoint disabled by one 410 response", endpoints, deliveries)
	}
	w.mustCreate(request("a", "2", nil))
	w.settle()
	w.tick(time.Hour)
	if len(w.tasks) > 0 {
		t.Errorf("deliveries to the disabled endpoint = %v, want none", w.tasks)
	}
	if resp, _ := w.call(func(reply int) Input { return Resend{deliveries[0].ID, reply} }); resp.Err == nil {
		t.Error("resending to a disabled endpoint succeeded")
	}
	delete(w.forced, allEventsURL)
	w.register(allEventsURL)
	if resp, _ := w.call(func(reply int) Input { return Resend{deliveries[0].ID, reply} }); resp.Err != nil {
		t.Error(resp.Err)
	}
	w.settle()
	if got := w.received[allEventsURL]; len(got) != 1 || got[0].Video != id || got[0].Type != EventInProgress {
		t.Errorf("the re-registered endpoint received %v, want only the resent event", got)
	}
}

func TestOutbox_DeliversToPerRequestURL(t *testing.T) {
	w := newWorld(t)
	id := w.mustCreate(request("a", "1", func(r *Request) { r.Webhook = requestURL }))
	w.mustCreate(request("a", "2", nil))
	w.settle()
	if got := w.received[requestURL]; len(got) != 1 || got[0].Video != id || got[0].Type != EventCompleted {
		t.Errorf("the request's URL received %v, want only its video's completion", got)
	}
	for key := range w.kv {
		if strings.HasPrefix(key, EndpointPrefix) || strings.HasPrefix(key, DeliveryPrefix) {
			t.Errorf("%s is still in Consul after the delivery", key)
		}
	}
	w.machine.tenants["a"].perRequestEndpoints = maxPending // as if this many were undelivered
	w.requireState(w.mustCreate(request("a", "3", func(r *Request) { r.Webhook = requestURL })), Moderating)
	w.settle()
	if n := len(w.received[requestURL]); n != 1 {
		t.Errorf("the request's URL received %d events, want 1", n)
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
		for _, resp := range w.tasks {
			if send, ok := resp.(Send); ok {
				out = append(out, send)
			}
		}
		return out
	}
	deliveries := inFlight()
	if len(deliveries) != maxSending {
		t.Fatalf("%d deliveries are in flight, want maxSending", len(deliveries))
	}
	for _, send := range deliveries { // removing an endpoint during a delivery must not leak its slot
		w.call(func(reply int) Input { return Unregister{send.Delivery.Endpoint, reply} })
	}
	if n := len(inFlight()); n != 2*maxSending {
		t.Errorf("%d deliveries replaced the removed ones, want maxSending", n-maxSending)
	}
	w.settle()
	if len(w.received) != videos || len(w.machine.deliveries) > 0 || w.machine.tenants["a"].perRequestQueue.inFlight != 0 {
		t.Errorf("%d URLs received events, %d deliveries remain, %d are in flight", len(w.received), len(w.machine.deliveries), w.machine.tenants["a"].perRequestQueue.inFlight)
	}
}

func TestOutbox_DisablesEndpointWithFullBacklog(t *testing.T) {
	w := newWorld(t)
	w.register(allEventsURL)
	w.forced[allEventsURL] = "is down"
	for i := range maxPending {
		id := NewID(secret, "a", fmt.Sprint("before ", i))
		d := Delivery{Version: gang.SchemaVersion, ID: deliveryID(eventID(id, EventFailed), "we_0"), Endpoint: "we_0", Video: id, Seq: uint64(i + 1), Created: noon.UnixMilli()}
		w.kv[deliveryKey(d.ID)] = gang.Encode(d)
	}
	w.restart()
	w.runUntil(w.mustCreate(request("a", "1", nil)), Running)
	if e, err := w.machine.Endpoint("we_0"); err != nil || !strings.Contains(e.Disabled, "10000 events") || len(e.Secrets) != 1 {
		t.Errorf("Endpoint = %+v, %v; want it disabled for its backlog, with its secret", e, err)
	}
	if _, deliveries := w.machine.Webhooks(""); len(deliveries) != maxListedDeliveries {
		t.Errorf("%d deliveries are listed, want maxListed", len(deliveries))
	}
	w.settle()
	w.tick(historyTTL + time.Minute)
	if _, deliveries := w.machine.Webhooks("a"); len(deliveries) != 0 {
		t.Errorf("%d events are still pending a day later", len(deliveries))
	}
}

func TestOutbox_RegistersAndLooksUpEndpoints(t *testing.T) {
	w := newWorld(t)
	register := func(tenant string, i int, secrets ...string) error {
		resp, _ := w.call(func(reply int) Input {
			return Register{Endpoint{ID: fmt.Sprint("we_", i), Tenant: tenant, URL: finalEventsURL, Secrets: secrets}, reply}
		})
		return resp.Err
	}
	for i := range maxEndpoints {
		if err := register("a", i, "old"); err != nil {
			t.Fatal(err)
		}
	}
	var refused *gang.RefusedError
	if err := register("a", maxEndpoints, "new"); !errors.As(err, &refused) {
		t.Errorf("registering beyond maxEndpoints = %v, want a refusal", err)
	}
	if err := register("b", 1, "new", "old"); !errors.Is(err, ErrNotFound) {
		t.Errorf("changing another tenant's endpoint = %v, want ErrNotFound", err)
	}
	if err := register("a", maxEndpoints, "new", "old"); !errors.Is(err, ErrNotFound) {
		t.Errorf("rotating the secret of a removed endpoint: %v, want ErrNotFound", err)
	}
	if err := register("a", 1, "new", "old", "older"); err != nil {
		t.Errorf("rotating a secret = %v, want nil", err)
	}
	if e, err := w.machine.Endpoint("we_1"); err != nil || e.Tenant != "a" || !slices.Equal(e.Secrets, []string{"new", "old"}) {
		t.Errorf("Endpoint = %+v, %v; want tenant a and the two newest secrets", e, err)
	}
	w.mustCreate(request("a", "1", func(r *Request) { r.Webhook = requestURL }))
	w.settle()
	_, deliveries := w.machine.Webhooks("a")
	if len(deliveries) != maxEndpoints {
		t.Fatalf("got %d deliveries, want one per endpoint", len(deliveries))
	}
	if e, err := w.machine.EndpointOfDelivery(deliveries[0].ID); err != nil || e.Tenant != "a" {
		t.Errorf("the delivery's tenant = %q, %v; want a", e.Tenant, err)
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
		if resp, _ := w.call(in); !errors.Is(resp.Err, ErrNotFound) {
			t.Errorf("%v", resp.Err)
		}
	}
}
