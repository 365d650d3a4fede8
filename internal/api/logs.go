package api

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"net/http"
	"net/url"
	"slices"
	"strconv"
	"strings"

	"github.com/gangd/gangd/gangd/client"
	"github.com/gangd/gangd/internal/api/rest"
	"github.com/gangd/gangd/internal/gang"
	"github.com/gangd/gangd/internal/gang/ganginfo"
)

// maxLogReads limits the pages of logs that are in memory at once.
const maxLogReads = 32

// Logs reads the stored output of ranks.
type Logs interface {
	// Read returns ganginfo.ErrLogCursor for an invalid cursor.
	Read(ctx context.Context, g *gang.Record, q client.LogQuery) (ganginfo.LogPage, error)
	// FirstFailure returns nil if no rank failed.
	FirstFailure(ctx context.Context, g *gang.Record, attempt int) (*ganginfo.RankFailure, error)
}

// LiveLogs makes the members of running gangs upload their logs promptly. They upload infrequently unless the logs
// are being read.
type LiveLogs interface {
	// Follow makes the members keep their stored logs current for a few seconds. It waits briefly until the logs are current.
	Follow(ctx context.Context, members []client.MemberStatus)
}

// refreshLogs brings the stored logs that a query selects up to date.
func (s *Server) refreshLogs(ctx context.Context, g ganginfo.Status, q client.LogQuery) {
	if s.liveLogs == nil || q.Attempt != 0 && q.Attempt != g.Attempt {
		return
	}
	s.liveLogs.Follow(ctx, membersOfRank(g, q.Rank))
}

// membersOfRank returns the member that runs a rank, or all members if rank is nil.
func membersOfRank(g ganginfo.Status, rank *int) []client.MemberStatus {
	if rank == nil {
		return g.Lanes
	}
	onePerMember := g.Spec != nil && g.Spec.Overrides != nil && g.Spec.Overrides.Processes == "node"
	ranks := 0
	for i, m := range g.Lanes {
		ranks += len(m.GPUs)
		if onePerMember {
			ranks = i + 1
		}
		if *rank < ranks {
			return g.Lanes[i : i+1]
		}
	}
	return nil
}

// logsHandler returns the handler for a page of logs. The handler waits for the members before it takes a slot, so
// that an unresponsive node delays no other read.
func (s *Server) logsHandler() rest.Handler {
	slots := newRequestSlots(maxLogReads)
	return func(w http.ResponseWriter, r *http.Request) error {
		g, q, err := s.gangAndLogQuery(r, "attempt", "rank", "cursor", "tail")
		if err != nil {
			return err
		}
		s.refreshLogs(r.Context(), g, q)
		return slots.run(r, func() error { return s.sendLogPage(w, r, g, q) })
	}
}

func (s *Server) sendLogPage(w http.ResponseWriter, r *http.Request, g ganginfo.Status, q client.LogQuery) error {
	page, err := s.logs.Read(r.Context(), &g.Record, q)
	if errors.Is(err, ganginfo.ErrLogCursor) {
		return rest.Invalid("cursor", "%v", err)
	}
	if err != nil {
		return storeProblem("read logs", err)
	}
	rest.WriteJSON(w, http.StatusOK, client.LogPage{
		Lines: logLinesView(page.Attempt, page.Lines), Unfinished: logLinesView(page.Attempt, page.Unfinished),
		Cursor: page.Cursor, More: page.More, Complete: page.Complete, LinesMissing: page.LinesMissing,
	})
	return nil
}

func logLinesView(attempt int, lines []gang.LogLine) []client.LogLine {
	out := make([]client.LogLine, len(lines))
	for i, l := range lines {
		out[i] = client.LogLine{Time: l.Time.UnixMilli(), Attempt: attempt, Rank: l.Rank, Kind: string(l.Kind), Text: l.Text, Partial: l.Partial}
	}
	return out
}

func (s *Server) getFirstFailure(w http.ResponseWriter, r *http.Request) error {
	g, q, err := s.gangAndLogQuery(r, "attempt")
	if err != nil {
		return err
	}
	if q.Attempt == 0 && len(g.Attempts) > 0 {
		q.Attempt = g.Attempts[len(g.Attempts)-1].N
	}
	f, err := s.logs.FirstFailure(r.Context(), &g.Record, q.Attempt)
	if err != nil {
		return storeProblem("read logs", err)
	}
	if f == nil {
		message := fmt.Sprintf(`the stored logs of %s record no failed rank in this attempt; "gangd logs" shows whether they are incomplete`, g.ID)
		return &rest.Problem{Status: http.StatusNotFound, Code: client.CodeNoFailure, Message: message}
	}
	rest.WriteJSON(w, http.StatusOK, client.RankFailure{Attempt: q.Attempt, Rank: f.Rank, Time: f.Time.UnixMilli(), Message: f.Message, Traceback: f.Traceback})
	return nil
}

// gangAndLogQuery returns the request's gang, and the log query that its parameters describe.
func (s *Server) gangAndLogQuery(r *http.Request, allowed ...string) (g ganginfo.Status, q client.LogQuery, err error) {
	g, err = s.requestedGang(r)
	if err == nil {
		q, err = parseLogQuery(r.URL.Query(), g, allowed...)
	}
	return g, q, err
}

func parseLogQuery(values url.Values, g ganginfo.Status, allowed ...string) (q client.LogQuery, err error) {
	for _, name := range slices.Sorted(maps.Keys(values)) {
		if !slices.Contains(allowed, name) {
			return q, rest.Invalid(name, "unknown parameter %q: expected %s", name, strings.Join(allowed, ", "))
		}
	}
	q.Cursor = values.Get("cursor")
	if values.Has("attempt") {
		q.Attempt, err = intParameter(values, "attempt", 1, max(g.Attempt, 1))
		if err != nil {
			return q, err
		}
	}
	if values.Has("tail") {
		q.Tail = new(int)
		*q.Tail, err = intParameter(values, "tail", 0, ganginfo.MaxLogTail)
		if err != nil {
			return q, err
		}
	}
	if values.Has("rank") {
		ranks := g.GPUs
		if g.Spec != nil && len(g.Spec.Elastic) > 0 {
			ranks = g.Spec.Elastic[len(g.Spec.Elastic)-1].GPUs
		}
		q.Rank = new(int)
		*q.Rank, err = intParameter(values, "rank", 0, ranks-1)
	}
	return q, err
}

func intParameter(values url.Values, name string, low, high int) (int, error) {
	n, err := strconv.Atoi(values.Get(name))
	if err != nil || n < low || n > high {
		return 0, rest.Invalid(name, "%s must be an integer from %d to %d for this gang", name, low, high)
	}
	return n, nil
}

func storeProblem(action string, err error) *rest.Problem {
	return &rest.Problem{Status: http.StatusBadGateway, Code: client.CodeBlobStore, Cause: err, RetryAfter: retryAfterSeconds(err), Message: action + ": the blob store is unavailable"}
}
