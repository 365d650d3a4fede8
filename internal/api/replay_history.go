package api

import (
	"context"
	"encoding/json"
	"fmt"
	"net/http"
	"slices"
	"time"

	"github.com/gangd/gangd/internal/api/rest"
	"github.com/gangd/gangd/internal/gang/ganginfo"
	"github.com/gangd/gangd/internal/history"
)

const historyParameters = "start"

// exportHistory streams what a replay needs, as history.Line values. It reads the unfinished gangs first, so it cannot
// miss one that ends meanwhile.
func (s *Server) exportHistory(w http.ResponseWriter, r *http.Request) error {
	start, err := parseHistoryStart(r)
	if err != nil {
		return err
	}
	ctx, cancel := context.WithTimeout(r.Context(), traceTimeout)
	defer cancel()
	setup, err := s.reports.Setup(ctx)
	if err != nil {
		return err
	}
	unfinished, err := s.reports.Unfinished(ctx)
	if err != nil {
		return err
	}
	finished, err := s.reports.Finished(ctx)
	if err != nil {
		return err
	}
	endedEarlier := func(g ganginfo.Status) bool { return g.State.Terminal() && g.Times.Ended < start.UnixMilli() }
	recent := slices.DeleteFunc(slices.Concat(unfinished, finished), endedEarlier)
	covers := func(hour time.Time) bool { return hour.Add(time.Hour).After(start) }
	out := startJSONLines(w) // counting can outlast a forwarding agent's timeout for the header, so a refusal is a line
	archived, err := s.archive.Count(ctx, covers, history.MaxGangs)
	if err != nil {
		s.abortExport(r, err)
	}
	if len(recent)+archived > history.MaxGangs {
		refusal := fmt.Sprintf("the period has more than %d gangs, which is the limit of a replay: choose a shorter -since", history.MaxGangs)
		_ = out.Encode(history.Line{Refusal: refusal}) // the client may have disconnected
		return nil
	}
	if out.Encode(history.Line{Setup: &setup}) != nil {
		return nil // the client has disconnected
	}
	converter := history.NewConverter(&setup, start)
	s.streamGangs(ctx, w, r, recent, covers, func(g *ganginfo.Status) error {
		return encodeAll(out, converter.Lines(g))
	})
	return nil
}

func parseHistoryStart(r *http.Request) (time.Time, error) {
	values := r.URL.Query()
	if err := checkKnownParameters(values, historyParameters); err != nil {
		return time.Time{}, err
	}
	text := values.Get("start")
	if text == "" {
		return time.Time{}, nil
	}
	start, err := time.Parse(time.RFC3339, text)
	if err != nil {
		return start, rest.Invalid("start", "invalid start %q: expected a time such as 2026-03-14T09:00:00Z", text)
	}
	return start, nil
}

func encodeAll(out *json.Encoder, lines []history.Line) error {
	for _, line := range lines {
		if err := out.Encode(line); err != nil {
			return err
		}
	}
	return nil
}
