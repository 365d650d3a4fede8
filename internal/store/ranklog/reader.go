package ranklog

import (
	"cmp"
	"context"
	"encoding/base64"
	"encoding/json"
	"maps"
	"math"
	"slices"
	"time"

	"golang.org/x/sync/errgroup"

	"github.com/gangd/gangd/gangd/client"
	"github.com/gangd/gangd/internal/gang"
	"github.com/gangd/gangd/internal/gang/ganginfo"
	"github.com/gangd/gangd/internal/store/blob"
)

const (
	// pageBytes is the size of a page, which the members of an attempt share. Each gets at least minReadBytes.
	pageBytes     = 1 << 20
	parallelReads = 8

	// A keeper uploads the end of a log after the attempt is over, and a lost keeper never does. Readers stop waiting
	// when no new line has arrived for uploadWait, or for slowStoreWait if the attempt's nodes are not at fault. They
	// do not wait at all if nothing has happened for settledAfter, which exceeds the longest kill_grace.
	uploadWait    = 5 * time.Second
	slowStoreWait = 30 * time.Second
	settledAfter  = 15 * time.Minute
	minUploadPoll = 20 * time.Millisecond
	maxUploadPoll = 200 * time.Millisecond
)

// Reader reads logs. It holds no state, so a cursor works on any agent.
type Reader struct {
	Store *blob.Store
	// Retention is how long the logs of an ended gang are kept, or 0 if they never expire.
	Retention time.Duration
}

// cursor is the decoded form of the opaque cursor that clients send back to get the next page.
type cursor struct {
	Attempt int `json:"a"`
	// Positions is keyed by a member's first rank.
	Positions map[int]int64 `json:"p,omitempty"`
	// WaitUntil is the deadline for final uploads, in Unix milliseconds.
	WaitUntil int64 `json:"w,omitempty"`
	// GapsReported is set once the attempt's missing uploads have been reported.
	GapsReported bool `json:"g,omitempty"`
	// Tail is set while the search for the start of the last lines is in progress.
	Tail *tailSearch `json:"t,omitempty"`
}

func (c cursor) String() string { return base64.RawURLEncoding.EncodeToString(gang.Encode(c)) }

func startCursor(g *gang.Record, q client.LogQuery) (cursor, error) {
	c := cursor{Attempt: cmp.Or(q.Attempt, g.Attempt, 1), Positions: map[int]int64{}}
	if q.Cursor == "" {
		if q.Tail != nil {
			c.Tail = &tailSearch{Lines: *q.Tail, Before: math.MaxInt64}
		}
		return c, nil
	}
	data, err := base64.RawURLEncoding.DecodeString(q.Cursor)
	if err != nil || json.Unmarshal(data, &c) != nil || c.Attempt < 1 || c.Positions == nil || q.Attempt != 0 && q.Attempt != c.Attempt {
		return c, ganginfo.ErrLogCursor
	}
	if c.Tail != nil && (c.Tail.Lines < 0 || c.Tail.Lines > ganginfo.MaxLogTail) {
		return c, ganginfo.ErrLogCursor
	}
	return c, nil
}

// Read returns the next page of a gang's logs.
func (r Reader) Read(ctx context.Context, g *gang.Record, q client.LogQuery) (ganginfo.LogPage, error) {
	c, err := startCursor(g, q)
	if err != nil {
		return ganginfo.LogPage{}, err
	}
	page := ganginfo.LogPage{Attempt: c.Attempt}
	prefix := Prefix(g.ID, g.Accepted, c.Attempt)
	if c.Tail != nil {
		if err := r.seekTail(ctx, prefix, q.Rank, &c); err != nil {
			return ganginfo.LogPage{}, err
		}
	}
	if c.Tail != nil {
		return ganginfo.LogPage{Attempt: c.Attempt, Cursor: c.String(), More: true}, nil
	}
	members, err := listPage(ctx, r.Store, prefix, c.Positions)
	if err != nil {
		return ganginfo.LogPage{}, err
	}
	batches, err := r.readMembers(ctx, membersFor(members, q.Rank), c.Positions)
	if err != nil {
		return ganginfo.LogPage{}, err
	}
	if len(batches) > 0 {
		c.WaitUntil = 0
	}
	page.Lines, page.More = merge(batches, c.Positions, q.Rank)
	page.LinesMissing = slices.ContainsFunc(page.Lines, func(l gang.LogLine) bool { return l.Kind == gang.LogDropped })
	unfinished := slices.DeleteFunc(slices.Clone(membersFor(members, q.Rank)), func(m memberLog) bool { return c.Positions[m.firstRank] == finishedPosition })
	switch {
	case page.More:
	case !isOver(g, c.Attempt):
		page.Unfinished, err = r.readUnfinished(ctx, unfinished, c.Positions, q.Rank)
	case awaitsUploads(g, c.Attempt, members, len(unfinished) > 0) && c.keepWaiting(uploadTimeout(g, c.Attempt)):
		page.More = true
		err = pauseForUploads(ctx, g, c.Attempt)
	default:
		if !c.GapsReported {
			last, err := r.readUnfinished(ctx, unfinished, c.Positions, q.Rank) // these lines will never be finished
			if err != nil {
				return ganginfo.LogPage{}, err
			}
			gaps := r.gapNotices(g, c.Attempt, q.Rank, members, unfinished)
			page.Lines = slices.Concat(page.Lines, last, gaps)
			if len(gaps) > 0 && !restartedAfterNodeFault(g, c.Attempt) {
				page.LinesMissing = true
			}
			c.GapsReported = true
		}
		page.Complete = q.Attempt != 0 || g.State.Terminal() && c.Attempt >= g.Attempt
		if !page.Complete {
			page.More = c.Attempt < g.Attempt
			c = cursor{Attempt: c.Attempt + 1}
		}
	}
	page.Cursor = c.String()
	return page, err
}

func (c *cursor) keepWaiting(limit time.Duration) bool {
	c.WaitUntil = cmp.Or(c.WaitUntil, time.Now().Add(limit).UnixMilli())
	return time.Now().UnixMilli() < c.WaitUntil
}

// pauseForUploads sleeps briefly to wait for an attempt's last uploads, which usually follow its end within milliseconds.
func pauseForUploads(ctx context.Context, g *gang.Record, attempt int) error {
	a, _ := endedAttempt(g, attempt)
	select {
	case <-time.After(min(max(time.Since(time.UnixMilli(a.Ended))/2, minUploadPoll), maxUploadPoll)):
		return nil
	case <-ctx.Done():
		return ctx.Err()
	}
}

// isOver reports whether no rank of the attempt runs or will run.
func isOver(g *gang.Record, attempt int) bool {
	return g.State.Terminal() || attempt < g.Attempt || attempt == g.Attempt && !g.State.Placed()
}

// membersFor returns the members whose logs can hold lines of the rank, or all members if rank is nil.
func membersFor(members []memberLog, rank *int) []memberLog {
	if rank == nil {
		return members
	}
	for i, m := range slices.Backward(members) {
		if m.firstRank <= *rank {
			return members[i : i+1]
		}
	}
	return nil
}

// readMembers returns the next batch of each member, keyed like positions.
func (r Reader) readMembers(ctx context.Context, members []memberLog, positions map[int]int64) (map[int]*batch, error) {
	batches := make(map[int]*batch, len(members))
	members = slices.DeleteFunc(slices.Clone(members), func(m memberLog) bool {
		return positions[m.firstRank] == finishedPosition || positions[m.firstRank] >= m.end()
	})
	group, ctx := errgroup.WithContext(ctx)
	group.SetLimit(parallelReads)
	for _, m := range members {
		b := new(batch)
		batches[m.firstRank] = b
		group.Go(func() (err error) {
			*b, err = m.read(ctx, r.Store, positions[m.firstRank], int64(pageBytes/len(members)))
			return err
		})
	}
	return batches, group.Wait()
}

// merge interleaves batches by time and advances positions. It stops at the end of the first batch
// that was cut short, because that member's next line may precede the remaining lines.
func merge(batches map[int]*batch, positions map[int]int64, rank *int) (lines []gang.LogLine, more bool) {
	type entry struct {
		*positionedLine
		member int
		// order never decreases within a member, even if its clock was set back.
		order int64
		cut   bool
	}
	var entries []entry
	for _, member := range slices.Sorted(maps.Keys(batches)) {
		b := batches[member]
		order := int64(0)
		for i := range b.lines {
			order = max(order, b.lines[i].Time.UnixMicro())
			entries = append(entries, entry{&b.lines[i], member, order, b.more && i == len(b.lines)-1})
		}
	}
	slices.SortStableFunc(entries, func(a, b entry) int { return cmp.Compare(a.order, b.order) })
	for _, e := range entries {
		positions[e.member] = e.next
		if isSelected(e.LogLine, rank) {
			lines = append(lines, e.LogLine)
		}
		if e.cut {
			return lines, true
		}
	}
	return lines, false
}

// isSelected reports whether a line is returned to a reader of the given rank. A nil rank selects all ranks.
func isSelected(l gang.LogLine, rank *int) bool {
	return l.Kind != "" && l.Kind != endKind && (rank == nil || *rank == l.Rank || l.Kind == gang.LogDropped)
}
