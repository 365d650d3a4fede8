package video

import (
	"cmp"
	"fmt"
	"hash/fnv"
	"slices"
	"time"

	"github.com/tidwall/btree"

	"github.com/gangd/gangd/internal/gang"
)

// EndpointPrefix and DeliveryPrefix are the Consul key prefixes of webhook endpoints and deliveries.
const (
	EndpointPrefix = "webhooks/"
	DeliveryPrefix = "outbox/"
)

// The webhook event types of videos. Each endpoint receives a video's events in the order in which they occurred.
const (
	EventInProgress = "video.in_progress"
	EventCompleted  = "video.completed"
	EventFailed     = "video.failed"
)

// Events lists the event types of videos.
var Events = []string{EventInProgress, EventCompleted, EventFailed}

// Limits of the webhook outbox.
const (
	maxEndpoints = 16 // per tenant
	// maxPending limits the undelivered events of one endpoint, which is disabled when it reaches the limit. It also
	// limits a tenant's per-request endpoints.
	maxWaiting = 10_000
	// maxSending limits the requests in flight to one endpoint, and equals the sender's limit per host. All of a
	// tenant's per-request endpoints share one such limit.
	maxSending = 8
	// Each endpoint keeps its last maxHistory finished deliveries, for historyTTL.
	maxShown  = 200
	shownFor  = 24 * time.Hour
	maxSecret = 2
	// busyDelay is how long a delivery waits after it was not sent because too many requests were in flight.
	busyPause = time.Second
)

// Endpoint is a URL that receives a tenant's video or gang events.
type Endpoint struct {
	Version int      `json:"v"`
	ID      string   `json:"id"`
	Tenant  string   `json:"tenant"`
	URL     string   `json:"url"`
	Events  []string `json:"events,omitempty"` // if empty, video.completed and video.failed
	// Secrets sign the deliveries. The newest is first, followed by its predecessor during a rotation.
	Secrets []string `json:"secrets"`
	Made    int64    `json:"made"`
	// Disabled, if set, is the reason why the endpoint receives no more events.
	Disabled string `json:"disabled,omitempty"`
	// PerRequest is set if the endpoint is the webhook URL of one video's request. It is removed with its last delivery.
	Once bool `json:"once,omitempty"`
}

// Delivery is the stored state of one event for one endpoint, pending or finished.
type Delivery struct {
	Version  int    `json:"v"`
	ID       string `json:"id"`
	Endpoint string `json:"endpoint"`
	// One of Video and Gang is set. Gang may be an array's ID.
	Video ID      `json:"video"`
	Gang  gang.ID `json:"gang,omitempty"`
	Type  string  `json:"type"`
	// Event is the event's ID, which is the same for all endpoints and attempts.
	Event string `json:"event"`
	Body  string `json:"body"`
	// Seq orders the deliveries of an endpoint.
	Seq  uint64 `json:"seq"`
	Made int64  `json:"made"`
	// Attempts counts the attempts so far. Status and Error describe the last one.
	Attempts int    `json:"attempts,omitempty"`
	First    int64  `json:"first,omitempty"` // when the first attempt ended
	Status   int    `json:"status,omitempty"`
	Error    string `json:"error,omitempty"`
	// NextAttempt is the time of the next retry. Finished is when the delivery succeeded or was abandoned.
	Next      int64 `json:"next,omitempty"`
	Over      int64 `json:"over,omitempty"`
	Delivered bool  `json:"delivered,omitempty"`
	// URL is the endpoint's URL. It is set only in lists.
	URL string `json:"-"`
}

// endpointKey and deliveryKey return the Consul keys of the records.
func endpointKey(id string) string { return EndpointPrefix + id }
func deliveryKey(id string) string { return DeliveryPrefix + id }

// endpoint holds an endpoint's record, and its pending and finished deliveries.
type endpoint struct {
	rec         Endpoint
	gone, dirty bool
	tenant      *tenant
	// pending holds the unfinished deliveries, by Seq.
	waiting btree.Map[uint64, *delivery]
	line    *line
	// history holds the finished deliveries, oldest first.
	shown []*delivery
}

func (e *endpoint) mark() *bool { return &e.dirty }

func (e *endpoint) change() gang.Change {
	change := gang.Change{Key: endpointKey(e.rec.ID)}
	if !e.gone {
		change.Value = gang.Encode(&e.rec)
	}
	return change
}

// sendQueue holds the deliveries that are ready to send, by Seq, and counts the deliveries in flight.
type line struct {
	ready   btree.Map[uint64, *delivery]
	sending int
}

// delivery holds a delivery's record and its in-memory state.
type delivery struct {
	rec         Delivery
	endpoint    *endpoint
	sending     bool
	gone, dirty bool
}

func (s *delivery) mark() *bool { return &s.dirty }

func (s *delivery) change() gang.Change {
	change := gang.Change{Key: deliveryKey(s.rec.ID)}
	if !s.gone {
		change.Value = gang.Encode(&s.rec)
	}
	return change
}

func (d *Desk) restoreOutbox(found Found) {
	for _, e := range found.Endpoints {
		d.addEndpoint(&endpoint{rec: *e})
	}
	d.subscribers = Subscribers(found.Endpoints)
	slices.SortFunc(found.Deliveries, func(a, b *Delivery) int { return cmp.Compare(a.Seq, b.Seq) })
	for _, r := range found.Deliveries {
		if e := d.endpoints[r.Endpoint]; e != nil {
			d.addDelivery(&delivery{rec: *r, endpoint: e})
		} else { // the previous leader was still removing this endpoint's deliveries
			d.shed(&delivery{rec: *r, gone: true})
		}
	}
	d.cut()
	for _, e := range found.Endpoints {
		d.sendNext(d.endpoints[e.ID])
	}
}

func (d *Desk) addEndpoint(e *endpoint) {
	d.endpoints[e.rec.ID] = e
	t := d.tenant(e.rec.Tenant)
	e.tenant = t
	if e.rec.Once {
		t.once++
		e.line = &t.onceLine
	} else {
		t.endpoints = append(t.endpoints, e)
		e.line = new(line)
	}
}

func (d *Desk) addDelivery(s *delivery) {
	d.seq = max(d.seq, s.rec.Seq)
	d.deliveries[s.rec.ID] = s
	s.endpoint.tenant.deliveries.Set(s.rec.Seq, s)
	if s.rec.Over != 0 {
		s.endpoint.shown = append(s.endpoint.shown, s)
		return
	}
	s.endpoint.waiting.Set(s.rec.Seq, s)
	d.enqueue(s)
}

func (d *Desk) register(in Register) {
	e := in.Endpoint
	t := d.tenant(e.Tenant)
	old := d.endpoints[e.ID]
	switch {
	case old != nil && old.rec.Tenant != e.Tenant, old == nil && len(e.Secrets) > 1: // not this tenant's, or removed during a secret rotation
		d.act(Answer{Reply: in.Reply, Err: fmt.Errorf("change endpoint %s: %w", e.ID, ErrNotFound)})
		return
	case old == nil && len(t.endpoints) >= maxEndpoints:
		d.act(Answer{Reply: in.Reply, Err: gang.Refuse("%s has reached the limit of %d endpoints: remove one", e.Tenant, maxEndpoints)})
		return
	case old == nil:
		old = &endpoint{rec: e}
		d.addEndpoint(old)
	}
	e.Version = gang.SchemaVersion
	e.Once = old.rec.Once
	e.Secrets = e.Secrets[:min(len(e.Secrets), maxSecret)]
	old.rec = e
	d.touch(old)
	d.updateSubscribers()
	d.act(Answer{Reply: in.Reply})
	d.sendNext(old)
}

func (d *Desk) unregister(in Unregister) {
	e := d.endpoints[in.ID]
	if e == nil {
		d.act(Answer{Reply: in.Reply, Err: fmt.Errorf("remove endpoint %s: %w", in.ID, ErrNotFound)})
		return
	}
	d.removeEndpoint(e)
	d.updateSubscribers()
	d.act(Answer{Reply: in.Reply})
}

// removeEndpoint removes an endpoint, and then its deliveries, which may take several transactions. If a failover
// interrupts that, the next leader removes the orphaned deliveries.
func (d *Desk) removeEndpoint(e *endpoint) {
	e.gone = true
	d.touch(e)
	delete(d.endpoints, e.rec.ID)
	t := d.tenant(e.rec.Tenant)
	if e.rec.Once {
		t.once--
	}
	t.endpoints = slices.DeleteFunc(t.endpoints, func(o *endpoint) bool { return o == e })
	for _, s := range slices.Concat(e.shown, e.waiting.Values()) {
		d.removeDelivery(s)
	}
	d.sendNext(e) // other per-request endpoints may share its send queue
}

func (d *Desk) removeDelivery(s *delivery) {
	d.dequeue(s)
	if s.sending { // its result will be ignored, so free its slot here
		s.endpoint.line.sending--
	}
	s.endpoint.waiting.Delete(s.rec.Seq)
	s.endpoint.tenant.deliveries.Delete(s.rec.Seq)
	delete(d.deliveries, s.rec.ID)
	s.gone = true
	d.shed(s)
}

// queueEvent queues a video's event for each subscribed endpoint, in the same transaction as the change that caused it.
func (d *Desk) tell(v *entry, event string) {
	if v.rec.Deleted {
		return
	}
	for _, e := range v.tenant.endpoints {
		if e.rec.Disabled == "" && e.rec.wants(event) {
			d.write(v, e, event)
		}
	}
	if v.rec.Request.Webhook != "" && event != EventInProgress {
		d.tellOnce(v, event)
	}
}

// queueRequestWebhook queues an event for the webhook URL in the video's request.
func (d *Desk) tellOnce(v *entry, event string) {
	if v.tenant.once >= maxWaiting {
		d.act(Note{"skipping a request's callback URL", []any{"video", v.rec.ID, "waiting", v.tenant.once}})
		return
	}
	e := &endpoint{rec: Endpoint{
		Version: gang.SchemaVersion, ID: "once_" + v.rec.ID.unique(), Tenant: v.rec.Tenant, URL: v.rec.Request.Webhook,
		Secrets: []string{v.rec.WebhookSecret}, Made: d.millis(), Once: true,
	}}
	d.addEndpoint(e)
	d.touch(e)
	d.write(v, e, event)
}

// queueEventFor queues a video's event for one endpoint.
func (d *Desk) write(v *entry, e *endpoint, event string) {
	p := payload{ID: eventID(v.rec.ID, event), Object: "event", Created: d.now.Unix(), Type: event}
	p.Data.ID = v.rec.ID
	p.Data.Error = v.rec.Failure
	if v.rec.State.Terminal() {
		p.Data.Outcome = v.rec.State
	}
	d.queue(e, Delivery{Video: v.rec.ID, Type: event, Event: p.ID, Body: string(gang.Encode(p))})
}

// createDelivery fills in a delivery's record, and queues it for the endpoint. If the endpoint already has maxPending
// undelivered events, it is disabled instead.
func (d *Desk) queue(e *endpoint, r Delivery) {
	if e.waiting.Len() >= maxWaiting {
		e.rec.Disabled = fmt.Sprintf("no successful delivery while %d events were queued", maxWaiting)
		d.touch(e)
		return
	}
	r.Version = gang.SchemaVersion
	r.ID = deliveryID(r.Event, e.rec.ID)
	r.Endpoint = e.rec.ID
	r.Seq = d.nextSeq()
	r.Made = d.millis()
	s := &delivery{endpoint: e, rec: r}
	d.addDelivery(s)
	d.touch(s)
	d.sendNext(e)
}

// SubscribedEvents returns the event types that the endpoint receives.
func (e *Endpoint) Wanted() []string {
	if len(e.Events) == 0 {
		return []string{EventCompleted, EventFailed}
	}
	return e.Events
}

func (e *Endpoint) wants(event string) bool { return slices.Contains(e.Wanted(), event) }

// payload is the body of a video's event, in the format of OpenAI's webhooks.
type payload struct {
	ID      string `json:"id"`
	Object  string `json:"object"`
	Created int64  `json:"created_at"`
	Type    string `json:"type"`
	Data    struct {
		ID      ID       `json:"id"`
		Outcome State    `json:"outcome,omitempty"`
		Error   *Failure `json:"error,omitempty"`
	} `json:"data"`
}

func eventID(id ID, event string) string {
	return fmt.Sprintf("evt_%s_%d", id.unique(), slices.Index(Events, event))
}

func deliveryID(event, endpoint string) string { return event + "." + endpoint }

// scheduleDelivery puts a delivery in the send queue, or in the retry queue if it is backing off. A delivery that
// must follow the video's unfinished in-progress event goes in neither, and scheduleSuccessors picks it up later.
func (d *Desk) enqueue(s *delivery) {
	r := &s.rec
	start := d.deliveries[deliveryID(eventID(r.Video, EventInProgress), r.Endpoint)]
	switch {
	case s.sending || start != nil && start != s && start.rec.Over == 0:
	case r.Next > d.millis():
		d.resting.add(r.Next, r.Seq, s)
	default:
		s.endpoint.line.ready.Set(r.Seq, s)
	}
}

func (d *Desk) dequeue(s *delivery) {
	d.resting.drop(s.rec.Next, s.rec.Seq)
	s.endpoint.line.ready.Delete(s.rec.Seq)
}

// sendNext starts deliveries from the endpoint's send queue, up to maxSending.
func (d *Desk) sendNext(e *endpoint) {
	for (e.rec.Once || !e.gone && e.rec.Disabled == "") && e.line.sending < maxSending {
		_, s, some := e.line.ready.PopMin()
		if !some {
			return
		}
		s.sending = true
		e.line.sending++
		d.act(Send{s.rec.outgoing(), s.endpoint.rec.URL, s.endpoint.rec.Secrets})
	}
}

func (d *Desk) sent(in Sent) {
	s := d.deliveries[in.ID]
	if s == nil || !s.sending {
		return
	}
	e := s.endpoint
	r := &s.rec
	s.sending = false
	e.line.sending--
	if in.Result.Busy { // nothing was sent, so this is not a failure of the endpoint
		r.Next = d.now.Add(busyPause).UnixMilli()
		d.enqueue(s)
		return
	}
	r.Attempts++
	if r.First == 0 {
		r.First = d.millis()
	}
	r.Status = in.Result.Status
	r.Error = bounded(in.Result.Err)
	d.touch(s)
	at, more := d.cfg.NextSend(r.Attempts, time.UnixMilli(r.First), d.now, in.Result.RetryAfter, jitter(r))
	switch {
	case in.Result.Delivered:
		r.Delivered = true
		d.over(s)
	case in.Result.Gone:
		e.rec.Disabled = "the endpoint returned 410 Gone"
		d.touch(e)
		d.over(s)
	case in.Result.Never || !more:
		d.over(s)
	default:
		r.Next = at.UnixMilli()
		d.enqueue(s)
	}
	d.sendNext(e)
}

// jitter returns a number between 0 and 1 that spreads out retries. It is deterministic, so all leaders agree on it.
func jitter(r *Delivery) float64 {
	h := fnv.New32a()
	fmt.Fprint(h, r.ID, r.Attempts)
	return float64(h.Sum32()) / (1 << 32)
}

// finishDelivery moves a delivery to its endpoint's history, and unblocks the video's next event.
func (d *Desk) over(s *delivery) {
	e := s.endpoint
	s.rec.Over = d.millis()
	s.rec.Next = 0
	e.waiting.Delete(s.rec.Seq)
	e.shown = append(e.shown, s)
	if len(e.shown) > maxShown {
		d.removeDelivery(e.shown[0])
		e.shown = slices.Delete(e.shown, 0, 1)
	}
	d.enqueueNext(s)
	if e.rec.Once {
		d.removeEndpoint(e)
	}
}

// scheduleSuccessors schedules the video's final event, which may have been waiting for the delivery s.
func (d *Desk) enqueueNext(s *delivery) {
	for _, event := range Events[1:] {
		if next := d.deliveries[deliveryID(eventID(s.rec.Video, event), s.rec.Endpoint)]; next != nil && next.rec.Over == 0 {
			d.enqueue(next)
		}
	}
}

// resend schedules a finished or pending delivery for an immediate attempt.
func (d *Desk) resend(in Resend) {
	s := d.deliveries[in.ID]
	switch {
	case s == nil:
		d.act(Answer{Reply: in.Reply, Err: fmt.Errorf("redeliver %s: %w", in.ID, ErrNotFound)})
		return
	case s.endpoint.rec.Disabled != "":
		d.act(Answer{Reply: in.Reply, Err: fmt.Errorf("redeliver %s: endpoint %s is disabled (%s): register it again: %w", in.ID, s.rec.Endpoint, s.endpoint.rec.Disabled, ErrEnded)})
		return
	}
	e := s.endpoint
	d.dequeue(s)
	e.shown = slices.DeleteFunc(e.shown, func(o *delivery) bool { return o == s })
	e.waiting.Set(s.rec.Seq, s)
	s.rec.Over = 0
	s.rec.Next = 0
	s.rec.Delivered = false
	d.touch(s)
	d.enqueue(s)
	d.act(Answer{Reply: in.Reply})
	d.sendNext(e)
}

// sendDue starts the deliveries whose backoff has ended.
func (d *Desk) sendDue() {
	for _, s := range d.resting.pop(d.millis()) {
		d.enqueue(s)
		d.sendNext(s.endpoint)
	}
}

// pruneOutbox removes the deliveries that finished more than historyTTL ago. If the endpoint is disabled, it also
// removes pending deliveries of that age.
func (d *Desk) tidyOutbox(e *endpoint) {
	before := d.millis() - shownFor.Milliseconds()
	for len(e.shown) > 0 && e.shown[0].rec.Over < before {
		d.removeDelivery(e.shown[0])
		e.shown = e.shown[1:]
	}
	for e.rec.Disabled != "" {
		_, s, some := e.waiting.Min()
		if !some || s.sending || s.rec.Made >= before {
			return
		}
		d.removeDelivery(s)
		d.enqueueNext(s)
	}
}

// DecodeEndpoint decodes and validates a stored endpoint. DecodeDelivery does the same for a delivery.
func DecodeEndpoint(key string, value []byte) (*Endpoint, error) {
	e := new(Endpoint)
	return e, gang.Decode(key, value, e, func(key string) error {
		if endpointKey(e.ID) != key || e.Tenant == "" {
			return fmt.Errorf("record describes endpoint %q of tenant %q", e.ID, e.Tenant)
		}
		return nil
	})
}

func DecodeDelivery(key string, value []byte) (*Delivery, error) {
	s := new(Delivery)
	return s, gang.Decode(key, value, s, func(key string) error {
		if deliveryKey(s.ID) != key || s.Attempts < 0 {
			return fmt.Errorf("record describes delivery %q with %d attempts", s.ID, s.Attempts)
		}
		if s.Gang != "" {
			return nil
		}
		_, err := ParseID(string(s.Video))
		return err
	})
}
