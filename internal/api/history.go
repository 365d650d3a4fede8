package api

import (
	"context"
	"net/http"
	"time"

	"github.com/gangd/gangd/gangd/client"
	"github.com/gangd/gangd/internal/api/rest"
	"github.com/gangd/gangd/internal/gang"
	"github.com/gangd/gangd/internal/gang/ganginfo"
)

// archiveTimeout bounds how long a blob store outage delays a list.
const archiveTimeout = 5 * time.Second

// History extends lists and idempotency keys to the archive.
type History interface {
	// List returns the archived gangs between want.After and until, which may be nil.
	List(ctx context.Context, want ganginfo.Selection, until *ganginfo.Cursor) (ganginfo.ArchivePage, error)
	// Replay returns the gangs of an earlier submission with the same idempotency key, if any.
	Replay(ctx context.Context, specs []gang.Spec) ([]ganginfo.Status, error)
}

// page returns up to want.Limit rows from Consul and, if withArchive is set, from the archive.
func (s *Server) page(r *http.Request, want ganginfo.Selection, withArchive bool) (out client.Gangs, _ error) {
	limit := want.Limit
	order := want.Order
	want.Limit++ // shows whether another page follows
	rows, total, err := s.queue(r).Gangs(r.Context(), want)
	if err != nil {
		return out, err
	}
	var next *ganginfo.Cursor
	if withArchive && s.history != nil && want.MatchesFinished() {
		archived, err := s.listArchived(r, want, rows)
		if err != nil {
			s.log.Warn("listing gangs without the archive", "id", r.Header.Get(requestIDHeader), "error", err)
		}
		var added int
		rows, added = order.Merge(rows, archived)
		total = total + added
		next = archived.Next
		out.Incomplete = rest.Incomplete(err != nil, archived.Indexing)
		out.TotalIsMinimum = out.Incomplete != "" || want.After != nil || next != nil || len(rows) > limit
	}
	if len(rows) > limit {
		rows, next = rows[:limit], new(order.End(&rows[limit-1]))
	} else if n := len(rows); next != nil && n > 0 && order.End(&rows[n-1]).Compare(*next) > 0 {
		next = new(order.End(&rows[n-1]))
	}
	if next != nil {
		out.Next = order.Token(*next)
	}
	out.Gangs = viewAll(rows, rowView)
	out.Total = total
	return out, r.Context().Err()
}

// listArchived returns the archived gangs that the caller may see and that can share a page with live.
func (s *Server) listArchived(r *http.Request, want ganginfo.Selection, live []ganginfo.Status) (page ganginfo.ArchivePage, err error) {
	var until *ganginfo.Cursor
	if len(live) == want.Limit {
		until = new(want.Order.Key(&live[len(live)-1]))
		if want.Order.FinishedSeq(until) == 0 {
			return page, nil // active gangs fill the page
		}
	}
	ctx, cancel := context.WithTimeout(r.Context(), archiveTimeout)
	defer cancel()
	if _, isViewer := s.queue(r).(viewerQueue); isViewer {
		page, err = s.history.List(ctx, want, until)
		page.Gangs = viewAll(page.Gangs, withoutContent)
		return page, err
	}
	q, isTenant := s.queue(r).(tenantQueue)
	if !isTenant {
		return s.history.List(ctx, want, until)
	}
	if want.Tenant != "" && want.Tenant != q.tenant {
		return page, nil
	}
	want.Tenant = q.tenant
	page, err = s.history.List(ctx, want, until)
	if err == nil {
		page.Gangs, err = q.redactAll(r.Context(), page.Gangs)
	}
	return page, err
}

func rowView(g ganginfo.Status) client.Gang {
	out := GangView(g)
	if len(g.Elements) > 0 {
		out.ArrayCounts = make(map[string]int)
	}
	for _, e := range g.Elements {
		out.ArrayCounts[string(e.State)]++
	}
	return out
}

// replay returns the gangs that an earlier request with the same idempotency key created, if any.
// Submit also finds those that are all in Consul.
func (s *Server) replay(r *http.Request, specs []gang.Spec) ([]ganginfo.Status, error) {
	if s.history == nil || len(specs) == 0 || specs[0].Submission == nil || r.Header.Get(client.NewKeyHeader) == "true" {
		return nil, nil
	}
	gangs, err := s.history.Replay(r.Context(), specs)
	if q, isTenant := s.queue(r).(tenantQueue); isTenant && err == nil {
		return q.redactAll(r.Context(), gangs)
	}
	return gangs, err
}
