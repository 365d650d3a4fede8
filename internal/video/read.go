package video

import (
	"cmp"
	"fmt"
	"maps"
	"math"
	"slices"
)

// Selection says which videos a list is to hold.
type Selection struct {
	// Tenant is empty for those of all.
	Tenant string
	// After is the last one of the page before; empty for the first page. AfterSeq is its Seq where it
	// has been archived since.
	After    ID
	AfterSeq uint64
	// Oldest first, or else the newest.
	Oldest bool
	Limit  int
	// Status is empty for any.
	Status Status
}

// Page is a part of a list.
type Page struct {
	Videos []View
	More   bool
	// AfterSeq is the Seq of the video that the page follows, or 0.
	AfterSeq uint64
	// Last is set if the next page follows another video than the last of Videos.
	Last ID
	// ArchiveUnavailable and Indexing say why archived videos may be missing.
	ArchiveUnavailable, Indexing bool
}

// View returns a video that was not deleted.
func (d *Desk) View(id ID) (View, error) {
	v := d.videos[id]
	if v == nil || v.rec.Deleted {
		return View{}, notFound("look up", id)
	}
	return v.view(), nil
}

// Knows reports whether there is a record, also of a video that was deleted.
func (d *Desk) Knows(id ID) bool { return d.videos[id] != nil }

// List returns a page. Its error wraps ErrNotFound where there is no video that it is to follow.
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

// Live lists the videos whose gangs matter: where a desk begins, how each stands is to be found
// out.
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

// known is a tenant to be read: to ask for one that is not there makes none.
func (d *Desk) known(name string) *tenant {
	if t := d.tenants[name]; t != nil {
		return t
	}
	return d.stranger(name)
}

// UsageOf lists what a tenant used, the latest day first, with its limits.
func (d *Desk) UsageOf(name string) ([]Usage, Limits) {
	t := d.known(name)
	var out []Usage
	for _, day := range slices.Backward(slices.Sorted(maps.Keys(t.days))) {
		out = append(out, t.days[day].Usage)
	}
	return out, t.limits
}

// Mail lists the endpoints that a tenant has registered, and what is or was sent for it, the latest
// first; of all where the name is empty. Secrets are left out.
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
		few := 0 // of the very many that there can be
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

// maxListed bounds the deliveries of one answer.
const maxListed = 1000

// Endpoint returns one with its secrets, to be changed.
func (d *Desk) Endpoint(id string) (Endpoint, error) {
	e := d.endpoints[id]
	if e == nil {
		return Endpoint{}, fmt.Errorf("look up endpoint %s: %w", id, ErrNotFound)
	}
	return e.rec, nil
}

// EndpointOfDelivery returns where a delivery goes.
func (d *Desk) EndpointOfDelivery(id string) (Endpoint, error) {
	s := d.deliveries[id]
	if s == nil {
		return Endpoint{}, fmt.Errorf("look up delivery %s: %w", id, ErrNotFound)
	}
	return s.endpoint.rec, nil
}
