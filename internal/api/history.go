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

// History searches the archive for gangs to list, and for idempotency keys.
type History interface {
	// List returns the archived gangs between filter.After and until. Both may be nil.
	List(ctx context.Context, filter ganginfo.Selection, until *ganginfo.Cursor) (ganginfo.ArchivePage, error)
	// Replay returns the gangs of an earlier submission with the same idempotency key, if any.
	Replay(ctx context.Context, specs []gang.Spec) ([]ganginfo.Status, error)
}

// listPage returns up to filter.Limit rows from Consul and, if withArchive is set, from the archive.
func (s *Server) listPage(r *http.Request, filter ganginfo.Selection, withArchive bool) (out client.Gangs, _ error) {
	limit := filter.Limit
	order := filter.Order
	filter.Limit++ // the extra row shows whether another page follows
	rows, total, err := s.queueFor(r).Gangs(r.Context(), filter)
	if err != nil {
		return out, err
	}
	var next *ganginfo.Cursor
	if withArchive && s.history != nil && filter.MatchesFinished() {
		archived, err := s.listArchived(r, filter, rows)
		if err != nil {
			s.log.Warn("listing gangs without the archive", "id", r.Header.Get(requestIDHeader), "error", err)
		}
		var added int
		rows, added = order.Merge(rows, archived)
		total += added
		next = archived.Next
		out.Incomplete = rest.Incomplete(err != nil, archived.Indexing)
		out.TotalIsMinimum = out.Incomplete != "" || filter.After != nil || next != nil || len(rows) > limit
	}
	if len(rows) > limit {
		next = new(order.End(&rows[limit-1]))
		rows = rows[:limit]
	} else if n := len(rows); next != nil && n > 0 && order.End(&rows[n-1]).Compare(*next) > 0 {
		next = new(order.End(&rows[n-1]))
	}
	if next != nil {
		out.Next = order.Token(*next)
	}
	out.Gangs = convertAll(rows, rowView)
	out.Total = total
	return out, r.Context().Err()
}

// listArchived returns the archived gangs that the caller may see, and that may belong on the same page as the live
// gangs from Consul.
func (s *Server) listArchived(r *http.Request, filter ganginfo.Selection, live []ganginfo.Status) (page ganginfo.ArchivePage, err error) {
	var until *ganginfo.Cursor
	if len(live) == filter.Limit {
		until = new(filter.Order.Key(&live[len(live)-1]))
		if filter.Order.FinishedSeq(until) == 0 {
			return page, nil // active gangs fill the page
		}
	}
	ctx, cancel := context.WithTimeout(r.Context(), archiveTimeout)
	defer cancel()
	if _, isViewer := s.queueFor(r).(viewerQueue); isViewer {
		page, err = s.history.List(ctx, filter, until)
		page.Gangs = convertAll(page.Gangs, withoutContent)
		return page, err
	}
	q, isTenant := s.queueFor(r).(tenantQueue)
	if !isTenant {
		return s.history.List(ctx, filter, until)
	}
	if filter.Tenant != "" && filter.Tenant != q.tenant {
		return page, nil
	}
	filter.Tenant = q.tenant
	page, err = s.history.List(ctx, filter, until)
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

// findReplay returns the gangs that an earlier request with the same idempotency key created, if any. It is needed
// for archived gangs. Submit itself detects a replay whose gangs are all still in Consul.
func (s *Server) findReplay(r *http.Request, specs []gang.Spec) ([]ganginfo.Status, error) {
	if s.history == nil || len(specs) == 0 || specs[0].Submission == nil || r.Header.Get(client.NewKeyHeader) == "true" {
		return nil, nil
	}
	gangs, err := s.history.Replay(r.Context(), specs)
	if q, isTenant := s.queueFor(r).(tenantQueue); isTenant && err == nil {
		return q.redactAll(r.Context(), gangs)
	}
	return gangs, err
}
