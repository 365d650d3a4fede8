package client

import (
	"cmp"
	"context"
	"iter"
	"net/http"
	"net/url"
	"strconv"
	"strings"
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
	SortQueue  = "queue"  // like SortActive, but placed gangs first, then pending ones by queue position
	SortNewest = "newest"
	SortOldest = "oldest"
)

// Values of GangFilter.Owner.
const (
	// OwnerMe selects the gangs that were submitted with the client's token name and user.
	OwnerMe = "me"
	// OwnerToken selects the gangs that were submitted with the client's token name and no user. The filter's tenant
	// then defaults to the token's default tenant.
	OwnerToken = "token"
)

// Incomplete says why a list may lack archived gangs or videos.
type Incomplete string

// The values of Incomplete.
const (
	ArchiveUnavailable Incomplete = "archive_unavailable"
	ArchiveIndexing    Incomplete = "archive_indexing"
)

func (i Incomplete) Error() string {
	if i == ArchiveIndexing {
		return "the archive is still being indexed after an upgrade"
	}
	return "the archive is unavailable"
}

// LabelSelector matches the gangs that have all its labels. It is a string with one KEY=VALUE
// per line, so that GangFilter is comparable.
type LabelSelector string

// And returns a selector that also requires a label.
func (s LabelSelector) And(key, value string) LabelSelector {
	return s + LabelSelector(key+"="+value+"\n")
}

// GangFilter selects gangs. Empty fields match every gang.
type GangFilter struct {
	// State may list several states, separated by commas.
	State                         State
	Tenant, Tier, Template, Model string
	// Prefix matches the start of the ID. Name is as in the gang file, and Array is a full ID.
	Prefix, Name, Array string
	Code                WaitCode
	Labels              LabelSelector
	// Submitter and User match the fields of Gang. Owner is OwnerMe or OwnerToken.
	Submitter, User, Owner string
	// Since (inclusive) and Until (exclusive) bound the time of acceptance.
	Since, Until time.Time

	// SkipArchive lists only the active and recently finished gangs, which needs no blob store.
	SkipArchive bool
	// GroupArrays lists each array as one of its elements, with ArrayCounts.
	GroupArrays bool

	// Sort defaults to SortActive.
	Sort string
	// Cursor is Gangs.Next of the previous page.
	Cursor string
	// Limit is the page size. It defaults to 1,000 and may be up to 10,000.
	Limit int
}

// queryOf converts values to a URL query, and omits the empty ones.
func queryOf(values map[string]string) url.Values {
	query := url.Values{}
	for name, value := range values {
		if value != "" {
			query.Set(name, value)
		}
	}
	return query
}

// Gangs returns a page of gangs, including archived ones. A page may be short or empty even though Next is set.
func (c *Client) Gangs(ctx context.Context, f GangFilter) (Gangs, error) {
	query := queryOf(map[string]string{
		"state": string(f.State), "tenant": f.Tenant, "tier": f.Tier, "template": f.Template, "model": f.Model,
		"prefix": f.Prefix, "name": f.Name, "array": f.Array, "code": string(f.Code), "sort": f.Sort, "cursor": f.Cursor,
		"submitter": f.Submitter, "user": f.User, "owner": f.Owner,
	})
	for label := range strings.Lines(string(f.Labels)) {
		query.Add("label", strings.TrimSuffix(label, "\n"))
	}
	for name, at := range map[string]time.Time{"since_ms": f.Since, "until_ms": f.Until} {
		if !at.IsZero() {
			query.Set(name, strconv.FormatInt(at.UnixMilli(), 10))
		}
	}
	if f.SkipArchive {
		query.Set("archived", "false")
	}
	if f.GroupArrays {
		query.Set("group", "arrays")
	}
	if f.Limit != 0 {
		query.Set("limit", strconv.Itoa(f.Limit))
	}
	return call[Gangs](ctx, c, http.MethodGet, withQuery("/v1/gangs", query), nil)
}

// AllGangs iterates over every page, and yields each gang once. An error ends the sequence. If the archive was not
// fully listed, it yields all other gangs and then an error of type Incomplete.
func (c *Client) AllGangs(ctx context.Context, filter GangFilter) iter.Seq2[Gang, error] {
	return func(yield func(Gang, error) bool) {
		f := filter
		seen := make(map[string]bool)
		var incomplete Incomplete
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
			incomplete = cmp.Or(incomplete, page.Incomplete)
			f.Cursor = page.Next
			if f.Cursor == "" {
				break
			}
		}
		if incomplete != "" {
			yield(Gang{}, incomplete)
		}
	}
}
