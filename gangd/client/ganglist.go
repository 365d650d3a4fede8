package client

import (
	"context"
	"iter"
	"net/http"
	"net/url"
	"strconv"
	"time"
)

// Values of GangFilter.State that match several states.
const (
	AnyActive   State = "active"
	AnyPending  State = "pending"
	AnyFinished State = "finished"
)

// Values of GangFilter.Sort. With SortNewest and SortOldest, gangs never move between pages.
const (
	SortActive = "active" // active gangs, oldest first; then finished ones, newest first
	SortQueue  = "queue"  // the same, but placed gangs first, and pending ones by position
	SortNewest = "newest"
	SortOldest = "oldest"
)

// GangFilter selects gangs. Empty fields match every gang.
type GangFilter struct {
	// State may list several states, separated by commas.
	State                         State
	Tenant, Tier, Template, Model string
	// Prefix matches the start of the ID. Name is as in the gang file, and Array is a full ID.
	Prefix, Name, Array string
	Code                WaitCode
	// Since (inclusive) and Until (exclusive) bound the time of acceptance.
	Since, Until time.Time

	// Sort defaults to SortActive.
	Sort string
	// Cursor is Gangs.Next of the previous page.
	Cursor string
	// Limit is the page size. It defaults to 1,000 and may be up to 10,000.
	Limit int
}

// queryOf leaves out empty values.
func queryOf(values map[string]string) url.Values {
	query := url.Values{}
	for name, value := range values {
		if value != "" {
			query.Set(name, value)
		}
	}
	return query
}

// Gangs returns a page of the active and recently finished gangs. Archived gangs are
// available only through Gang.
func (c *Client) Gangs(ctx context.Context, f GangFilter) (Gangs, error) {
	query := queryOf(map[string]string{
		"state": string(f.State), "tenant": f.Tenant, "tier": f.Tier, "template": f.Template, "model": f.Model,
		"prefix": f.Prefix, "name": f.Name, "array": f.Array, "code": string(f.Code), "sort": f.Sort, "cursor": f.Cursor,
	})
	for name, at := range map[string]time.Time{"since_ms": f.Since, "until_ms": f.Until} {
		if !at.IsZero() {
			query.Set(name, strconv.FormatInt(at.UnixMilli(), 10))
		}
	}
	if f.Limit != 0 {
		query.Set("limit", strconv.Itoa(f.Limit))
	}
	return call[Gangs](ctx, c, http.MethodGet, withQuery("/v1/gangs", query), nil)
}

// AllGangs iterates over every page, and yields each gang once. An error ends it.
func (c *Client) AllGangs(ctx context.Context, filter GangFilter) iter.Seq2[Gang, error] {
	return func(yield func(Gang, error) bool) {
		f, seen := filter, make(map[string]bool)
		for {
			page, err := c.Gangs(ctx, f)
			if err != nil {
				yield(Gang{}, err)
				return
			}
			for _, g := range page.Gangs {
				if !seen[g.ID] && !yield(g, nil) {
					return
				}
				seen[g.ID] = true
			}
			if f.Cursor = page.Next; f.Cursor == "" {
				return
			}
		}
	}
}
