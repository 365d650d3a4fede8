package video

import (
	"cmp"
	"fmt"
	"maps"
	"math"
	"slices"

	"github.com/gangd/gangd/internal/gang"
)

// ListOptions filters and paginates a list of videos.
type ListOptions struct {
	// Tenant is empty to list the videos of all tenants.
	Tenant string
	// After is the last video of the previous page, or empty for the first page. AfterSeq is that video's Seq, and is
	// needed if it has been archived since.
	After    ID
	AfterSeq uint64
	// Oldest lists the oldest videos first. By default, the newest are first.
	Oldest bool
	Limit  int
	// Status is empty to match any status.
	Status Status
}

// Page is one page of a list of videos.
type Page struct {
	Videos []View
	More   bool
	// AfterSeq is the Seq of the video that the page follows, or 0.
	AfterSeq uint64
	// Last is the cursor for the next page, if that is not the last element of Videos.
	Last ID
	// ArchiveUnavailable and Indexing are the two reasons why archived videos may be missing from the page.
	ArchiveUnavailable, Indexing bool
}

// View returns a video. The error wraps ErrNotFound if the video is unknown or deleted.
func (m *StateMachine) View(id ID) (View, error) {
	v := m.videos[id]
	if v == nil || v.rec.Deleted {
		return View{}, notFound("look up", id)
	}
	return v.view(), nil
}

// Has reports whether Consul has a record of the video, even a deleted one.
func (m *StateMachine) Has(id ID) bool { return m.videos[id] != nil }

// List returns a page of videos. The error wraps ErrNotFound if the cursor's video is unknown.
func (m *StateMachine) List(opts ListOptions) (Page, error) {
	videos := &m.bySeq
	if opts.Tenant != "" {
		videos = &m.peekTenant(opts.Tenant).videos
	}
	walk := videos.Descend
	from := uint64(math.MaxUint64)
	if opts.Oldest {
		walk = videos.Ascend
		from = 0
	}
	if opts.After != "" {
		switch v := m.videos[opts.After]; {
		case v != nil && (opts.Tenant == "" || v.rec.Tenant == opts.Tenant):
			from = v.rec.Seq
		case v == nil && opts.AfterSeq != 0:
			from = opts.AfterSeq
		default:
			return Page{}, notFound("list after", opts.After)
		}
	}
	var page Page
	if opts.After != "" {
		page.AfterSeq = from
	}
	walk(from, func(_ uint64, v *entry) bool {
		if v.rec.Deleted || v.rec.ID == opts.After || opts.Status != "" && v.rec.Status() != opts.Status {
			return true
		}
		page.More = len(page.Videos) >= opts.Limit
		if !page.More {
			page.Videos = append(page.Videos, v.view())
		}
		return !page.More
	})
	return page, nil
}

// LiveGangs returns the gangs of the scheduled and running videos. After a restart, the caller must look up their status.
func (m *StateMachine) LiveGangs() []gang.ID {
	var out []gang.ID
	m.bySeq.Scan(func(_ uint64, v *entry) bool {
		if v.rec.State == Scheduled || v.rec.State == Running {
			out = append(out, v.rec.GangID())
		}
		return true
	})
	return out
}

// peekTenant returns a tenant for reading. Unlike the tenant method, it does not add an unknown one.
func (m *StateMachine) peekTenant(name string) *tenant {
	if t := m.tenants[name]; t != nil {
		return t
	}
	return m.blankTenant(name)
}

// UsageOf returns a tenant's daily usage, newest first, and its limits.
func (m *StateMachine) UsageOf(name string) ([]Usage, Limits) {
	t := m.peekTenant(name)
	var out []Usage
	for _, day := range slices.Backward(slices.Sorted(maps.Keys(t.days))) {
		out = append(out, t.days[day].Usage)
	}
	return out, t.limits
}

// UsageSince returns each tenant's total usage from a UTC date on, sorted by tenant. Day is empty in the results.
func (m *StateMachine) UsageSince(firstDay string) (totals []Usage) {
	for _, name := range slices.Sorted(maps.Keys(m.tenants)) {
		total := Usage{Tenant: name}
		for day, u := range m.tenants[name].days {
			if day >= firstDay {
				total.Add(u.Usage)
			}
		}
		if total.Videos+total.Unsuccessful > 0 {
			totals = append(totals, total)
		}
	}
	return totals
}

// Webhooks returns a tenant's registered endpoints, without their secrets, and its deliveries, newest first. An empty
// name selects all tenants.
func (m *StateMachine) Webhooks(name string) ([]Endpoint, []Delivery) {
	tenants := []*tenant{m.peekTenant(name)}
	if name == "" {
		tenants = slices.Collect(maps.Values(m.tenants))
	}
	var endpoints []Endpoint
	var deliveries []Delivery
	for _, t := range tenants {
		for _, e := range t.endpoints {
			withoutSecrets := e.rec
			withoutSecrets.Secrets = nil
			endpoints = append(endpoints, withoutSecrets)
		}
		listed := 0 // a tenant can have very many deliveries
		t.deliveries.Reverse(func(_ uint64, d *delivery) bool {
			deliveries = append(deliveries, d.rec)
			deliveries[len(deliveries)-1].URL = d.endpoint.rec.URL
			listed++
			return listed < maxListedDeliveries
		})
	}
	slices.SortFunc(endpoints, func(a, b Endpoint) int { return cmp.Compare(a.ID, b.ID) })
	slices.SortFunc(deliveries, func(a, b Delivery) int { return cmp.Compare(b.Seq, a.Seq) })
	return endpoints, deliveries[:min(len(deliveries), maxListedDeliveries)]
}

// maxListedDeliveries limits the number of deliveries in one response.
const maxListedDeliveries = 1000

// Endpoint returns an endpoint including its secrets, so that the caller can update it.
func (m *StateMachine) Endpoint(id string) (Endpoint, error) {
	e := m.endpoints[id]
	if e == nil {
		return Endpoint{}, fmt.Errorf("look up endpoint %s: %w", id, ErrNotFound)
	}
	return e.rec, nil
}

// EndpointOfDelivery returns the endpoint to which a delivery is addressed.
func (m *StateMachine) EndpointOfDelivery(id string) (Endpoint, error) {
	d := m.deliveries[id]
	if d == nil {
		return Endpoint{}, fmt.Errorf("look up delivery %s: %w", id, ErrNotFound)
	}
	return d.endpoint.rec, nil
}
