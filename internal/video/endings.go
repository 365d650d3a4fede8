package video

import (
	"slices"

	"github.com/gangd/gangd/gangd/client"
	"github.com/gangd/gangd/internal/gang"
	"github.com/gangd/gangd/internal/gang/ganginfo"
)

// GangEvents lists the event types of gangs and arrays.
var GangEvents = []string{client.EventGangEnded, client.EventArrayEnded}

// Announce queues the webhook events of gangs and arrays that have ended. It is idempotent.
type Announce struct {
	Endings []ganginfo.Ending
	ReplyID int
}

// Subscribe tells the scheduler which tenants have an endpoint for one of GangEvents.
type Subscribe struct{ Tenants []string }

func (Announce) input()   {}
func (Subscribe) action() {}

// Subscribers lists the tenants that have an endpoint for one of GangEvents, sorted.
func Subscribers(endpoints []*Endpoint) []string {
	var tenants []string
	for _, e := range endpoints {
		if slices.ContainsFunc(GangEvents, e.subscribesTo) {
			tenants = append(tenants, e.Tenant)
		}
	}
	slices.Sort(tenants)
	return slices.Compact(tenants)
}

// updateSubscribers emits Subscribe if a change to the endpoints has changed the set of subscribers.
func (m *StateMachine) updateSubscribers() {
	var endpoints []*Endpoint
	for _, t := range m.tenants {
		for _, e := range t.endpoints {
			endpoints = append(endpoints, &e.rec)
		}
	}
	if tenants := Subscribers(endpoints); !slices.Equal(tenants, m.subscribers) {
		m.subscribers = tenants
		m.emit(Subscribe{tenants})
	}
}

// announce queues a delivery of each ending for every subscribed endpoint of its tenant, unless that delivery exists.
func (m *StateMachine) announce(in Announce) {
	for _, ending := range in.Endings {
		p := endingEvent(ending)
		body := string(gang.Encode(p))
		for _, e := range m.peekTenant(ending.Tenant).endpoints {
			repeated := m.deliveries[deliveryID(p.ID, e.rec.ID)] != nil
			if e.rec.Disabled == "" && e.rec.subscribesTo(p.Type) && !repeated {
				m.createDelivery(e, Delivery{Gang: ending.ID, Type: p.Type, Event: p.ID, Body: body})
				m.flush() // with long labels, the deliveries of all endpoints would not fit in one transaction
			}
		}
	}
	m.emit(Response{ReplyID: in.ReplyID})
}

// endingEvent returns the event for an ending. It depends on nothing else, so every leader sends the same event.
func endingEvent(e ganginfo.Ending) client.GangEvent {
	p := client.GangEvent{ID: "evt_" + string(e.ID), Object: "event", CreatedAt: e.Ended / 1000, Type: client.EventGangEnded}
	p.Data = client.GangEnding{
		ID: string(e.ID), Name: e.Name, Tenant: e.Tenant, State: client.State(e.State),
		Why: truncateMessage(e.Why), Labels: e.Labels, ExitCode: e.ExitCode,
		AcceptedAt: e.Accepted / 1000, EndedAt: e.Ended / 1000,
	}
	if e.Elements != nil {
		counts := client.EndedElements{Succeeded: e.Elements[gang.Succeeded], Failed: e.Elements[gang.Failed], Cancelled: e.Elements[gang.Cancelled]}
		counts.Total = counts.Succeeded + counts.Failed + counts.Cancelled
		p.Type = client.EventArrayEnded
		p.Data.Elements = &counts
	}
	return p
}
