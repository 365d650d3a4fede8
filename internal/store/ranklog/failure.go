package ranklog

import (
	"cmp"
	"context"
	"regexp"
	"slices"
	"strings"
	"sync/atomic"
	"time"

	"golang.org/x/sync/errgroup"

	"github.com/gangd/gangd/internal/gang"
	"github.com/gangd/gangd/internal/gang/ganginfo"
)

const (
	// tracebackWindow is the longest time between a rank's traceback and the attempt's first recorded failure. An
	// older traceback is taken to be unrelated.
	tracebackWindow = time.Minute
	// survivedAfter decides whether a traceback was handled. It was if the rank writes to stdout at least this much later.
	survivedAfter = time.Second
	// reapWindow is how much later than its peers' errors the exit of a killed rank may be recorded.
	reapWindow = 10 * time.Second

	maxTracebackLines = 200
	maxTracebackWidth = 1 << 10
	// tailLines is how many lines of stderr are shown for a rank that printed no traceback.
	tailLines = 20
)

// tracebackStart matches the first line of a Python, Go, Rust or C++ crash report.
var tracebackStart = regexp.MustCompile(`Traceback \(most recent call last\):|Fatal Python error: |^panic: |^fatal error: |panicked at |terminate called `)

// suspect is a rank that failed or printed a traceback.
type suspect struct {
	ganginfo.RankFailure
	// event is the rank's first recorded failure. Its Kind is empty if there is none.
	event gang.LogLine
}

// FirstFailure returns the rank that failed first in an attempt, or nil if no rank failed.
//
// The order of exits is misleading: when one rank of a collective raises an exception, its peers often exit before it
// does. Ranks are therefore compared by the time at which their traceback began.
func (r Reader) FirstFailure(ctx context.Context, g *gang.Record, attempt int) (*ganginfo.RankFailure, error) {
	var wait cursor
	for {
		members, err := listMembers(ctx, r.Store, Prefix(g.ID, g.Accepted, attempt))
		if err != nil {
			return nil, err
		}
		suspects, unfinished, err := r.findSuspects(ctx, members)
		if err != nil {
			return nil, err
		}
		if !awaitsUploads(g, attempt, members, unfinished) || !wait.keepWaiting(uploadWait) {
			return earliestFailure(suspects), nil
		}
		if err := pauseForUploads(ctx, g, attempt); err != nil {
			return nil, err
		}
	}
}

// findSuspects examines the end of each member's log: about one or two full segments.
func (r Reader) findSuspects(ctx context.Context, members []memberLog) ([]suspect, bool, error) {
	found := make([][]suspect, len(members))
	var unfinished atomic.Bool
	group, ctx := errgroup.WithContext(ctx)
	group.SetLimit(parallelReads)
	for i, m := range members {
		if len(m.segments) == 0 {
			unfinished.Store(true)
			continue
		}
		group.Go(func() error {
			first := len(m.segments)
			for bytes := int64(0); first > 0 && bytes < segmentBytes-minReadBytes; bytes += m.segments[first].end - m.segments[first].start {
				first--
			}
			b, err := m.read(ctx, r.Store, m.segments[first].start, 2*segmentBytes)
			if len(b.lines) == 0 || b.lines[len(b.lines)-1].Kind != endKind {
				unfinished.Store(true)
			}
			found[i] = suspectsIn(b.lines)
			return err
		})
	}
	err := group.Wait()
	return slices.Concat(found...), unfinished.Load(), err
}

func suspectsIn(lines []positionedLine) []suspect {
	byRank := make(map[int][]gang.LogLine)
	for _, l := range lines {
		byRank[l.Rank] = append(byRank[l.Rank], l.LogLine)
	}
	var suspects []suspect
	for _, rankLines := range byRank {
		if s, ok := examine(rankLines); ok {
			suspects = append(suspects, s)
		}
	}
	return suspects
}

// examine looks for a failure in the lines of one rank.
func examine(lines []gang.LogLine) (suspect, bool) {
	var event gang.LogLine
	var stderr []gang.LogLine
	var survived, last time.Time
	for _, l := range lines {
		switch {
		case l.Kind == gang.LogStderr:
			stderr = append(stderr, l)
			last = l.Time
		case event.Kind != "":
		case l.Kind == gang.LogStdout:
			survived = l.Time.Add(-survivedAfter)
		case l.Kind == gang.LogFailed || l.Kind == gang.LogKilled || l.Kind == gang.LogPeerLost:
			event = l
		}
	}
	oldest := cmp.Or(event.Time, last).Add(-tracebackWindow)
	start := slices.IndexFunc(stderr, func(l gang.LogLine) bool {
		return l.Time.After(survived) && l.Time.After(oldest) && tracebackStart.MatchString(l.Text)
	})
	s := suspect{ganginfo.RankFailure{Rank: lines[0].Rank, Time: event.Time, Message: strings.Clone(event.Text)}, gang.LogLine{Time: event.Time, Kind: event.Kind}}
	if start < 0 {
		s.Traceback = excerpt(stderr[max(0, len(stderr)-tailLines):])
		return s, event.Kind != ""
	}
	if s.Time.IsZero() || stderr[start].Time.Before(s.Time) {
		s.Time = stderr[start].Time
	}
	s.Traceback = excerpt(stderr[start:])
	return s, true
}

// excerpt shortens a long crash report. It keeps both ends, because Go names the error first, and Python last.
func excerpt(lines []gang.LogLine) []string {
	if len(lines) > maxTracebackLines {
		lines = slices.Concat(lines[:maxTracebackLines/2], []gang.LogLine{{Text: "..."}}, lines[len(lines)-maxTracebackLines/2:])
	}
	texts := make([]string, len(lines))
	for i, l := range lines {
		texts[i] = strings.Clone(l.Text[:min(len(l.Text), maxTracebackWidth)])
	}
	return texts
}

func earliestFailure(suspects []suspect) *ganginfo.RankFailure {
	var first time.Time
	for _, s := range suspects {
		if s.event.Kind != "" && (first.IsZero() || s.event.Time.Before(first)) {
			first = s.event.Time
		}
	}
	suspects = slices.DeleteFunc(suspects, func(s suspect) bool {
		return s.event.Kind == gang.LogPeerLost || s.Time.Before(first.Add(-tracebackWindow))
	})
	if first.IsZero() || len(suspects) == 0 {
		return nil
	}
	found := slices.MinFunc(suspects, func(a, b suspect) int { return cmp.Or(a.onset().Compare(b.onset()), cmp.Compare(a.Rank, b.Rank)) })
	return &found.RankFailure
}

// onset returns the earliest time at which the rank may have failed. The kernel closes the sockets of a killed
// process before its parent learns of the exit.
func (s suspect) onset() time.Time {
	if s.event.Kind == gang.LogKilled {
		return s.Time.Add(-reapWindow)
	}
	return s.Time
}
