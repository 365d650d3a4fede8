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

// EndpointPrefix begins the keys of endpoints, DeliveryPrefix those of what is sent to them.
const (
	EndpointPrefix = "webhooks/"
	DeliveryPrefix = "outbox/"
)

// The events of videos. In what order they were, each endpoint hears of a video.
const (
	EventInProgress = "video.in_progress"
	EventCompleted  = "video.completed"
	EventFailed     = "video.failed"
)

// Events are all of them.
var Events = []string{EventInProgress, EventCompleted, EventFailed}

// Limits of what is told.
const (
	maxEndpoints = 16 // of a tenant
	// maxWaiting deliveries are kept for an endpoint that takes none; it is disabled then. As many
	// are to the addresses that a tenant's requests named.
	maxWaiting = 10_000
	// maxSending are under way to one endpoint, as to one host, and as many to all the addresses that a
	// tenant's requests named.
	maxSending = 8
	// Of those that are over, so many are shown for each endpoint, for a day.
	maxShown  = 200
	shownFor  = 24 * time.Hour
	maxSecret = 2
	// busyPause is how long a delivery waits that was not sent, as enough others are on their way.
	busyPause = time.Second
)

// Endpoint is a URL that receives a tenant's video or gang events.
type Endpoint struct {
	Version int      `json:"v"`
	ID      string   `json:"id"`
	Tenant  string   `json:"tenant"`
	URL     string   `json:"url"`
	Events  []string `json:"events,omitempty"` // none: those that end a video
	// Secrets sign what is sent: the newest first, and the one before it while it is replaced.
	Secrets []string `json:"secrets"`
	Made    int64    `json:"made"`
	// Disabled says why nothing is sent any more.
	Disabled string `json:"disabled,omitempty"`
	// Once: it was named by one video alone, and goes with its last delivery.
	Once bool `json:"once,omitempty"`
}

// Delivery is an event on its way to an endpoint, or that was.
type Delivery struct {
	Version  int    `json:"v"`
	ID       string `json:"id"`
	Endpoint string `json:"endpoint"`
	// One of Video and Gang is set. Gang may be an array's ID.
	Video ID      `json:"video"`
	Gang  gang.ID `json:"gang,omitempty"`
	Type  string  `json:"type"`
	// Event is the same for all endpoints, and in all attempts.
	Event string `json:"event"`
	Body  string `json:"body"`
	// Seq orders the deliveries of an endpoint.
	Seq  uint64 `json:"seq"`
	Made int64  `json:"made"`
	// Attempts were made, the last one with this outcome.
	Attempts int    `json:"attempts,omitempty"`
	First    int64  `json:"first,omitempty"` // when the first one ended
	Status   int    `json:"status,omitempty"`
	Error    string `json:"error,omitempty"`
	// Next is when it is tried again; Over when it was delivered, or given up.
	Next      int64 `json:"next,omitempty"`
	Over      int64 `json:"over,omitempty"`
	Delivered bool  `json:"delivered,omitempty"`
	// URL is the endpoint's. It is set only in lists.
	URL string `json:"-"`
}

// endpointKey and deliveryKey are where their records lie.
func endpointKey(id string) string { return EndpointPrefix + id }
func deliveryKey(id string) string { return DeliveryPrefix + id }

// endpoint is one with what it is still to have, and what it had.
type endpoint struct {
	rec         Endpoint
	gone, dirty bool
	tenant      *tenant
	// waiting are not over, by their Seq.
	waiting btree.Map[uint64, *delivery]
	line    *line
	// shown are over, the first first.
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

// line has deliveries that can be sent now, by their Seq, and counts those that are under way.
type line struct {
	ready   btree.Map[uint64, *delivery]
	sending int
}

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
		} else { // it went while this was written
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
	case old != nil && old.rec.Tenant != e.Tenant, old == nil && len(e.Secrets) > 1: // it was removed meanwhile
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

// removeEndpoint has an endpoint go first. Deliveries without one go with the next leader, at the
// latest.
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
	d.sendNext(e) // of those that it was in line with
}

func (d *Desk) removeDelivery(s *delivery) {
	d.dequeue(s)
	if s.sending { // of its end nobody will hear
		s.endpoint.line.sending--
	}
	s.endpoint.waiting.Delete(s.rec.Seq)
	s.endpoint.tenant.deliveries.Delete(s.rec.Seq)
	delete(d.deliveries, s.rec.ID)
	s.gone = true
	d.shed(s)
}

// tell writes an event for each endpoint that wants it, in the transaction of what happened.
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

// tellOnce tells the address that a request named itself.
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

// write queues an event of a video for an endpoint.
func (d *Desk) write(v *entry, e *endpoint, event string) {
	p := payload{ID: eventID(v.rec.ID, event), Object: "event", Created: d.now.Unix(), Type: event}
	p.Data.ID = v.rec.ID
	p.Data.Error = v.rec.Failure
	if v.rec.State.Terminal() {
		p.Data.Outcome = v.rec.State
	}
	d.queue(e, Delivery{Video: v.rec.ID, Type: event, Event: p.ID, Body: string(gang.Encode(p))})
}

// queue completes a delivery, and adds it to those of an endpoint. One that takes nothing is disabled some day.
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

// Wanted lists the events that the endpoint receives.
func (e *Endpoint) Wanted() []string {
	if len(e.Events) == 0 {
		return []string{EventCompleted, EventFailed}
	}
	return e.Events
}

func (e *Endpoint) wants(event string) bool { return slices.Contains(e.Wanted(), event) }

// payload is what an endpoint is sent, in the shape of OpenAI's webhooks.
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

// enqueue has a delivery wait for its turn: until it has rested, and until its endpoint has had what
// happened to the video before.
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

// sendNext sends what is next in the line of an endpoint.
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
	if in.Result.Busy { // it was not sent, and that is no failure of the endpoint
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

// jitter spreads repetitions, between 0 and 1, the same whoever computes it.
func jitter(r *Delivery) float64 {
	h := fnv.New32a()
	fmt.Fprint(h, r.ID, r.Attempts)
	return float64(h.Sum32()) / (1 << 32)
}

// over ends a delivery, and lets its endpoint have what happened to the video next.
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

func (d *Desk) enqueueNext(s *delivery) {
	for _, event := range Events[1:] {
		if next := d.deliveries[deliveryID(eventID(s.rec.Video, event), s.rec.Endpoint)]; next != nil && next.rec.Over == 0 {
			d.enqueue(next)
		}
	}
}

// resend sends a delivery again that is over, or waits.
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

// sendDue sends what has rested.
func (d *Desk) sendDue() {
	for _, s := range d.resting.pop(d.millis()) {
		d.enqueue(s)
		d.sendNext(s.endpoint)
	}
}

// tidyOutbox forgets what is over for long, and what waited as long for an endpoint that is disabled.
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

// DecodeEndpoint reads an endpoint, and DecodeDelivery what is sent to one.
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
