package video

import (
	"cmp"
	"fmt"
	"maps"
	"math"
	"slices"
)

// ListOptions filters and paginates a list of videos.
type Selection struct {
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
	// ArchiveUnavailable and Indexing say why archived videos may be missing.
	ArchiveUnavailable, Indexing bool
}

// View returns a video. The error wraps ErrNotFound if the video is unknown or deleted.
func (d *Desk) View(id ID) (View, error) {
	v := d.videos[id]
	if v == nil || v.rec.Deleted {
		return View{}, notFound("look up", id)
	}
	return v.view(), nil
}

// Has reports whether Consul has a record of the video, even a deleted one.
func (d *Desk) Knows(id ID) bool { return d.videos[id] != nil }

// List returns a page of videos. The error wraps ErrNotFound if the cursor's video is unknown.
func (d *Desk) List(want Selection) (Page, error) {
	all := &d.bySeq
	if want.Tenant != "" {
		all = &d.known(want.Tenant).videos
	}
	walk := all.Descend
	from := uint64(math.MaxUint64)
	if want.Oldest {
		walk = all.Ascend
		from = 0
	}
	if want.After != "" {
		switch v := d.videos[want.After]; {
		case v != nil && (want.Tenant == "" || v.rec.Tenant == want.Tenant):
			from = v.rec.Seq
		case v == nil && want.AfterSeq != 0:
			from = want.AfterSeq
		default:
			return Page{}, notFound("list after", want.After)
		}
	}
	var page Page
	if want.After != "" {
		page.AfterSeq = from
	}
	walk(from, func(_ uint64, v *entry) bool {
		if v.rec.Deleted || v.rec.ID == want.After || want.Status != "" && v.rec.Status() != want.Status {
			return true
		}
		page.More = len(page.Videos) >= want.Limit
		if !page.More {
			page.Videos = append(page.Videos, v.view())
		}
		return !page.More
	})
	return page, nil
}

// Live returns the scheduled and running videos. After a restart, the caller must look up the status of their gangs.
func (d *Desk) Live() []ID {
	var out []ID
	d.bySeq.Scan(func(_ uint64, v *entry) bool {
		if v.rec.State == Scheduled || v.rec.State == Running {
			out = append(out, v.rec.ID)
		}
		return true
	})
	return out
}

// peekTenant returns a tenant for reading. Unlike the tenant method, it does not add an unknown one.
func (d *Desk) known(name string) *tenant {
	if t := d.tenants[name]; t != nil {
		return t
	}
	return d.stranger(name)
}

// UsageOf returns a tenant's daily usage, newest first, and its limits.
func (d *Desk) UsageOf(name string) ([]Usage, Limits) {
	t := d.known(name)
	var out []Usage
	for _, day := range slices.Backward(slices.Sorted(maps.Keys(t.days))) {
		out = append(out, t.days[day].Usage)
	}
	return out, t.limits
}

// Webhooks returns a tenant's registered endpoints, without their secrets, and its deliveries, newest first. An empty
// name selects all tenants.
func (d *Desk) Mail(name string) ([]Endpoint, []Delivery) {
	tenants := []*tenant{d.known(name)}
	if name == "" {
		tenants = slices.Collect(maps.Values(d.tenants))
	}
	var ends []Endpoint
	var out []Delivery
	for _, t := range tenants {
		for _, e := range t.endpoints {
			shown := e.rec
			shown.Secrets = nil
			ends = append(ends, shown)
		}
		few := 0 // a tenant can have very many deliveries
		t.deliveries.Reverse(func(_ uint64, s *delivery) bool {
			out = append(out, s.rec)
			out[len(out)-1].URL = s.endpoint.rec.URL
			few++
			return few < maxListed
		})
	}
	slices.SortFunc(ends, func(a, b Endpoint) int { return cmp.Compare(a.ID, b.ID) })
	slices.SortFunc(out, func(a, b Delivery) int { return cmp.Compare(b.Seq, a.Seq) })
	return ends, out[:min(len(out), maxListed)]
}

// maxListed limits the number of deliveries in one response.
const maxListed = 1000

// Endpoint returns an endpoint including its secrets, so that the caller can update it.
func (d *Desk) Endpoint(id string) (Endpoint, error) {
	e := d.endpoints[id]
	if e == nil {
		return Endpoint{}, fmt.Errorf("look up endpoint %s: %w", id, ErrNotFound)
	}
	return e.rec, nil
}

// EndpointOfDelivery returns the endpoint to which a delivery is addressed.
func (d *Desk) EndpointOfDelivery(id string) (Endpoint, error) {
	s := d.deliveries[id]
	if s == nil {
		return Endpoint{}, fmt.Errorf("look up delivery %s: %w", id, ErrNotFound)
	}
	return s.endpoint.rec, nil
}
