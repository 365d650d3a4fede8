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
	maxPending = 10_000
	// maxSending limits the requests in flight to one endpoint, and equals the sender's limit per host. All of a
	// tenant's per-request endpoints share one such limit.
	maxSending = 8
	// Each endpoint keeps its last maxHistory finished deliveries, for historyTTL.
	maxHistory = 200
	historyTTL = 24 * time.Hour
	maxSecrets = 2
	// busyDelay is how long a delivery waits after it was not sent because too many requests were in flight.
	busyDelay = time.Second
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
	Created int64    `json:"made"`
	// Disabled, if set, is the reason why the endpoint receives no more events.
	Disabled string `json:"disabled,omitempty"`
	// PerRequest is set if the endpoint is the webhook URL of one video's request. It is removed with its last delivery.
	PerRequest bool `json:"once,omitempty"`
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
	Seq     uint64 `json:"seq"`
	Created int64  `json:"made"`
	// Attempts counts the attempts so far. Status and Error describe the last one.
	Attempts     int    `json:"attempts,omitempty"`
	FirstAttempt int64  `json:"first,omitempty"` // when the first attempt ended
	Status       int    `json:"status,omitempty"`
	Error        string `json:"error,omitempty"`
	// NextAttempt is the time of the next retry. Finished is when the delivery succeeded or was abandoned.
	NextAttempt int64 `json:"next,omitempty"`
	Finished    int64 `json:"over,omitempty"`
	Delivered   bool  `json:"delivered,omitempty"`
	// URL is the endpoint's URL. It is set only in lists.
	URL string `json:"-"`
}

// endpointKey and deliveryKey return the Consul keys of the records.
func endpointKey(id string) string { return EndpointPrefix + id }
func deliveryKey(id string) string { return DeliveryPrefix + id }

// endpoint holds an endpoint's record, and its pending and finished deliveries.
type endpoint struct {
	rec            Endpoint
	removed, dirty bool
	tenant         *tenant
	// pending holds the unfinished deliveries, keyed by Seq.
	pending btree.Map[uint64, *delivery]
	queue   *sendQueue
	// history holds the finished deliveries, oldest first.
	history []*delivery
}

func (e *endpoint) dirtyFlag() *bool { return &e.dirty }

func (e *endpoint) change() gang.Change {
	change := gang.Change{Key: endpointKey(e.rec.ID)}
	if !e.removed {
		change.Value = gang.Encode(&e.rec)
	}
	return change
}

// sendQueue holds the deliveries that are ready to send, keyed by Seq, and counts the deliveries in flight.
type sendQueue struct {
	ready    btree.Map[uint64, *delivery]
	inFlight int
}

// delivery holds a delivery's record and its in-memory state.
type delivery struct {
	rec            Delivery
	endpoint       *endpoint
	sending        bool
	removed, dirty bool
}

func (d *delivery) dirtyFlag() *bool { return &d.dirty }

func (d *delivery) change() gang.Change {
	change := gang.Change{Key: deliveryKey(d.rec.ID)}
	if !d.removed {
		change.Value = gang.Encode(&d.rec)
	}
	return change
}

// restoreOutbox loads the stored endpoints and deliveries, and starts sending the pending ones.
func (m *StateMachine) restoreOutbox(snapshot Snapshot) {
	for _, e := range snapshot.Endpoints {
		m.addEndpoint(&endpoint{rec: *e})
	}
	m.subscribers = Subscribers(snapshot.Endpoints)
	slices.SortFunc(snapshot.Deliveries, func(a, b *Delivery) int { return cmp.Compare(a.Seq, b.Seq) })
	for _, r := range snapshot.Deliveries {
		if e := m.endpoints[r.Endpoint]; e != nil {
			m.addDelivery(&delivery{rec: *r, endpoint: e})
		} else { // the previous leader was still removing this endpoint's deliveries
			m.markDirtyInBulk(&delivery{rec: *r, removed: true})
		}
	}
	m.flush()
	for _, e := range snapshot.Endpoints {
		m.sendNext(m.endpoints[e.ID])
	}
}

func (m *StateMachine) addEndpoint(e *endpoint) {
	m.endpoints[e.rec.ID] = e
	t := m.tenant(e.rec.Tenant)
	e.tenant = t
	if e.rec.PerRequest {
		t.perRequestEndpoints++
		e.queue = &t.perRequestQueue
	} else {
		t.endpoints = append(t.endpoints, e)
		e.queue = new(sendQueue)
	}
}

func (m *StateMachine) addDelivery(d *delivery) {
	m.seq = max(m.seq, d.rec.Seq)
	m.deliveries[d.rec.ID] = d
	d.endpoint.tenant.deliveries.Set(d.rec.Seq, d)
	if d.rec.Finished != 0 {
		d.endpoint.history = append(d.endpoint.history, d)
		return
	}
	d.endpoint.pending.Set(d.rec.Seq, d)
	m.scheduleDelivery(d)
}

func (m *StateMachine) register(in Register) {
	e := in.Endpoint
	t := m.tenant(e.Tenant)
	target := m.endpoints[e.ID]
	switch {
	case target != nil && target.rec.Tenant != e.Tenant, target == nil && len(e.Secrets) > 1: // the endpoint is another tenant's, or was removed during a secret rotation
		m.emit(Response{ReplyID: in.ReplyID, Err: fmt.Errorf("change endpoint %s: %w", e.ID, ErrNotFound)})
		return
	case target == nil && len(t.endpoints) >= maxEndpoints:
		m.emit(Response{ReplyID: in.ReplyID, Err: gang.Refuse("%s has reached the limit of %d endpoints: remove one", e.Tenant, maxEndpoints)})
		return
	case target == nil:
		target = &endpoint{rec: e}
		m.addEndpoint(target)
	}
	e.Version = gang.SchemaVersion
	e.PerRequest = target.rec.PerRequest
	e.Secrets = e.Secrets[:min(len(e.Secrets), maxSecrets)]
	target.rec = e
	m.markDirty(target)
	m.updateSubscribers()
	m.emit(Response{ReplyID: in.ReplyID})
	m.sendNext(target)
}

func (m *StateMachine) unregister(in Unregister) {
	e := m.endpoints[in.ID]
	if e == nil {
		m.emit(Response{ReplyID: in.ReplyID, Err: fmt.Errorf("remove endpoint %s: %w", in.ID, ErrNotFound)})
		return
	}
	m.removeEndpoint(e)
	m.updateSubscribers()
	m.emit(Response{ReplyID: in.ReplyID})
}

// removeEndpoint removes an endpoint, and then its deliveries, which may take several transactions. If a failover
// interrupts that, the next leader removes the orphaned deliveries.
func (m *StateMachine) removeEndpoint(e *endpoint) {
	e.removed = true
	m.markDirty(e)
	delete(m.endpoints, e.rec.ID)
	t := m.tenant(e.rec.Tenant)
	if e.rec.PerRequest {
		t.perRequestEndpoints--
	}
	t.endpoints = slices.DeleteFunc(t.endpoints, func(o *endpoint) bool { return o == e })
	for _, d := range slices.Concat(e.history, e.pending.Values()) {
		m.removeDelivery(d)
	}
	m.sendNext(e) // other per-request endpoints may share its send queue
}

func (m *StateMachine) removeDelivery(d *delivery) {
	m.unscheduleDelivery(d)
	if d.sending { // its result will be ignored, so free its slot here
		d.endpoint.queue.inFlight--
	}
	d.endpoint.pending.Delete(d.rec.Seq)
	d.endpoint.tenant.deliveries.Delete(d.rec.Seq)
	delete(m.deliveries, d.rec.ID)
	d.removed = true
	m.markDirtyInBulk(d)
}

// queueEvent queues a video's event for each subscribed endpoint, in the same transaction as the change that caused it.
func (m *StateMachine) queueEvent(v *entry, event string) {
	if v.rec.Deleted {
		return
	}
	for _, e := range v.tenant.endpoints {
		if e.rec.Disabled == "" && e.rec.subscribesTo(event) {
			m.queueEventFor(v, e, event)
		}
	}
	if v.rec.Request.Webhook != "" && event != EventInProgress {
		m.queueRequestWebhook(v, event)
	}
}

// queueRequestWebhook queues an event for the webhook URL in the video's request.
func (m *StateMachine) queueRequestWebhook(v *entry, event string) {
	if v.tenant.perRequestEndpoints >= maxPending {
		m.emit(Log{"skipping a request's callback URL", []any{"video", v.rec.ID, "waiting", v.tenant.perRequestEndpoints}})
		return
	}
	e := &endpoint{rec: Endpoint{
		Version: gang.SchemaVersion, ID: "once_" + v.rec.ID.suffix(), Tenant: v.rec.Tenant, URL: v.rec.Request.Webhook,
		Secrets: []string{v.rec.WebhookSecret}, Created: m.millis(), PerRequest: true,
	}}
	m.addEndpoint(e)
	m.markDirty(e)
	m.queueEventFor(v, e, event)
}

// queueEventFor queues a video's event for one endpoint.
func (m *StateMachine) queueEventFor(v *entry, e *endpoint, event string) {
	p := payload{ID: eventID(v.rec.ID, event), Object: "event", Created: m.now.Unix(), Type: event}
	p.Data.ID = v.rec.ID
	p.Data.Error = v.rec.Failure
	p.Data.Version = v.rec.Plan.PinnedModel()
	p.Data.Ignored = v.rec.Request.Ignored
	if v.rec.State.Terminal() {
		p.Data.Outcome = v.rec.State
	}
	m.createDelivery(e, Delivery{Video: v.rec.ID, Type: event, Event: p.ID, Body: string(gang.Encode(p))})
}

// createDelivery fills in a delivery's record, and queues it for the endpoint. If the endpoint already has maxPending
// undelivered events, it is disabled instead.
func (m *StateMachine) createDelivery(e *endpoint, r Delivery) {
	if e.pending.Len() >= maxPending {
		e.rec.Disabled = fmt.Sprintf("no successful delivery while %d events were queued", maxPending)
		m.markDirty(e)
		return
	}
	r.Version = gang.SchemaVersion
	r.ID = deliveryID(r.Event, e.rec.ID)
	r.Endpoint = e.rec.ID
	r.Seq = m.nextSeq()
	r.Created = m.millis()
	d := &delivery{endpoint: e, rec: r}
	m.addDelivery(d)
	m.markDirty(d)
	m.sendNext(e)
}

// SubscribedEvents returns the event types that the endpoint receives.
func (e *Endpoint) SubscribedEvents() []string {
	if len(e.Events) == 0 {
		return []string{EventCompleted, EventFailed}
	}
	return e.Events
}

func (e *Endpoint) subscribesTo(event string) bool {
	return slices.Contains(e.SubscribedEvents(), event)
}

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
		Version string   `json:"version,omitempty"`
		Ignored []string `json:"ignored_fields,omitempty"`
	} `json:"data"`
}

func eventID(id ID, event string) string {
	return fmt.Sprintf("evt_%s_%d", id.suffix(), slices.Index(Events, event))
}

func deliveryID(event, endpoint string) string { return event + "." + endpoint }

// scheduleDelivery puts a delivery in the send queue, or in the retry queue if it is backing off. A delivery that
// must follow the video's unfinished in-progress event goes in neither, and scheduleSuccessors picks it up later.
func (m *StateMachine) scheduleDelivery(d *delivery) {
	r := &d.rec
	inProgress := m.deliveries[deliveryID(eventID(r.Video, EventInProgress), r.Endpoint)]
	switch {
	case d.sending || inProgress != nil && inProgress != d && inProgress.rec.Finished == 0:
	case r.NextAttempt > m.millis():
		m.retries.add(r.NextAttempt, r.Seq, d)
	default:
		d.endpoint.queue.ready.Set(r.Seq, d)
	}
}

func (m *StateMachine) unscheduleDelivery(d *delivery) {
	m.retries.remove(d.rec.NextAttempt, d.rec.Seq)
	d.endpoint.queue.ready.Delete(d.rec.Seq)
}

// sendNext starts deliveries from the endpoint's send queue, up to maxSending.
func (m *StateMachine) sendNext(e *endpoint) {
	for (e.rec.PerRequest || !e.removed && e.rec.Disabled == "") && e.queue.inFlight < maxSending {
		_, d, ok := e.queue.ready.PopMin()
		if !ok {
			return
		}
		d.sending = true
		e.queue.inFlight++
		m.emit(Send{d.rec.outgoing(), d.endpoint.rec.URL, d.endpoint.rec.Secrets})
	}
}

// handleSent records the result of an attempt, and then finishes the delivery or schedules its retry.
func (m *StateMachine) handleSent(in Sent) {
	d := m.deliveries[in.ID]
	if d == nil || !d.sending {
		return
	}
	e := d.endpoint
	r := &d.rec
	d.sending = false
	e.queue.inFlight--
	if in.Result.Busy { // nothing was sent, so this is not a failure of the endpoint
		r.NextAttempt = m.now.Add(busyDelay).UnixMilli()
		m.scheduleDelivery(d)
		return
	}
	r.Attempts++
	if r.FirstAttempt == 0 {
		r.FirstAttempt = m.millis()
	}
	r.Status = in.Result.Status
	r.Error = truncateMessage(in.Result.Err)
	m.markDirty(d)
	at, retry := m.cfg.NextSend(r.Attempts, time.UnixMilli(r.FirstAttempt), m.now, in.Result.RetryAfter, jitter(r))
	switch {
	case in.Result.Delivered:
		r.Delivered = true
		m.finishDelivery(d)
	case in.Result.Gone:
		e.rec.Disabled = "the endpoint returned 410 Gone"
		m.markDirty(e)
		m.finishDelivery(d)
	case in.Result.Permanent || !retry:
		m.finishDelivery(d)
	default:
		r.NextAttempt = at.UnixMilli()
		m.scheduleDelivery(d)
	}
	m.sendNext(e)
}

// jitter returns a number between 0 and 1 that spreads out retries. It is deterministic, so all leaders agree on it.
func jitter(r *Delivery) float64 {
	h := fnv.New32a()
	fmt.Fprint(h, r.ID, r.Attempts)
	return float64(h.Sum32()) / (1 << 32)
}

// finishDelivery moves a delivery to its endpoint's history, and unblocks the video's next event.
func (m *StateMachine) finishDelivery(d *delivery) {
	e := d.endpoint
	d.rec.Finished = m.millis()
	d.rec.NextAttempt = 0
	e.pending.Delete(d.rec.Seq)
	e.history = append(e.history, d)
	if len(e.history) > maxHistory {
		m.removeDelivery(e.history[0])
		e.history = slices.Delete(e.history, 0, 1)
	}
	m.scheduleSuccessors(d)
	if e.rec.PerRequest {
		m.removeEndpoint(e)
	}
}

// scheduleSuccessors schedules the video's final event, which may have been waiting for the delivery d.
func (m *StateMachine) scheduleSuccessors(d *delivery) {
	for _, event := range Events[1:] {
		if next := m.deliveries[deliveryID(eventID(d.rec.Video, event), d.rec.Endpoint)]; next != nil && next.rec.Finished == 0 {
			m.scheduleDelivery(next)
		}
	}
}

// resend schedules a finished or pending delivery for an immediate attempt.
func (m *StateMachine) resend(in Resend) {
	d := m.deliveries[in.ID]
	switch {
	case d == nil:
		m.emit(Response{ReplyID: in.ReplyID, Err: fmt.Errorf("redeliver %s: %w", in.ID, ErrNotFound)})
		return
	case d.endpoint.rec.Disabled != "":
		m.emit(Response{ReplyID: in.ReplyID, Err: fmt.Errorf("redeliver %s: endpoint %s is disabled (%s): register it again: %w", in.ID, d.rec.Endpoint, d.endpoint.rec.Disabled, ErrEnded)})
		return
	}
	e := d.endpoint
	m.unscheduleDelivery(d)
	e.history = slices.DeleteFunc(e.history, func(o *delivery) bool { return o == d })
	e.pending.Set(d.rec.Seq, d)
	d.rec.Finished = 0
	d.rec.NextAttempt = 0
	d.rec.Delivered = false
	m.markDirty(d)
	m.scheduleDelivery(d)
	m.emit(Response{ReplyID: in.ReplyID})
	m.sendNext(e)
}

// sendDue starts the deliveries whose backoff has ended.
func (m *StateMachine) sendDue() {
	for _, d := range m.retries.popDue(m.millis()) {
		m.scheduleDelivery(d)
		m.sendNext(d.endpoint)
	}
}

// pruneOutbox removes the deliveries that finished more than historyTTL ago. If the endpoint is disabled, it also
// removes pending deliveries of that age.
func (m *StateMachine) pruneOutbox(e *endpoint) {
	cutoff := m.millis() - historyTTL.Milliseconds()
	for len(e.history) > 0 && e.history[0].rec.Finished < cutoff {
		m.removeDelivery(e.history[0])
		e.history = e.history[1:]
	}
	for e.rec.Disabled != "" {
		_, d, ok := e.pending.Min()
		if !ok || d.sending || d.rec.Created >= cutoff {
			return
		}
		m.removeDelivery(d)
		m.scheduleSuccessors(d)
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
	d := new(Delivery)
	return d, gang.Decode(key, value, d, func(key string) error {
		if deliveryKey(d.ID) != key || d.Attempts < 0 {
			return fmt.Errorf("record describes delivery %q with %d attempts", d.ID, d.Attempts)
		}
		if d.Gang != "" {
			return nil
		}
		_, err := ParseID(string(d.Video))
		return err
	})
}
