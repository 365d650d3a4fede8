package ranklog

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"slices"
	"strconv"
	"strings"
	"time"

	"golang.org/x/sync/errgroup"

	"github.com/gangd/gangd/internal/gang"
	"github.com/gangd/gangd/internal/mailbox"
	"github.com/gangd/gangd/internal/store/blob"
)

const (
	// unfinishedAfter is how long a line must stay unfinished before it is uploaded in that state. The delay keeps a
	// line that is written in a few quick parts from being shown twice.
	unfinishedAfter = 100 * time.Millisecond
	// maxUnfinishedMembers limits the number of members whose unfinished lines appear in a page. To see the lines of
	// another member, select one of its ranks.
	maxUnfinishedMembers = 64
)

// encodeUnfinished returns the object that holds the unfinished lines, or nil if there are none.
func (w *Writer) encodeUnfinished() []byte {
	w.mu.Lock()
	defer w.mu.Unlock()
	var records []byte
	for _, s := range w.streams {
		switch {
		case len(s.line) == 0:
		case time.Since(s.started) < unfinishedAfter:
			mailbox.Notify(w.changed) // include the line in the next upload
		default:
			records = appendRecord(records, s.changed, s.rank, s.kind, wholeRunes(s.line), partialEnd)
		}
	}
	if len(records) == 0 {
		return nil
	}
	return fmt.Appendf(nil, "%d\n%s", w.backlog.end, records)
}

func (w *Writer) storeUnfinished(ctx context.Context, sink Sink, content []byte) error {
	key := unfinishedKey(w.prefix, w.firstRank)
	var err error
	switch {
	case bytes.Equal(content, w.storedUnfinished):
	case content == nil:
		err = sink.Remove(ctx, key)
	default:
		err = sink.Replace(ctx, key, content, "text/plain")
	}
	if err == nil {
		w.storedUnfinished = content
	}
	return err
}

// readUnfinished returns the unfinished lines that directly follow the positions. It omits the lines of a member that
// is between two uploads, because they may have been finished already, or may follow lines that have not been read
// yet.
func (r Reader) readUnfinished(ctx context.Context, members []memberLog, positions map[int]int64, rank *int) ([]gang.LogLine, error) {
	members = slices.DeleteFunc(slices.Clone(members), func(m memberLog) bool { return !m.hasUnfinished })
	members = members[:min(len(members), maxUnfinishedMembers)]
	found := make([][]gang.LogLine, len(members))
	group, ctx := errgroup.WithContext(ctx)
	group.SetLimit(parallelReads)
	for i, m := range members {
		group.Go(func() error {
			data, err := r.Store.ReadRange(ctx, unfinishedKey(m.prefix, m.firstRank), 0, segmentBytes)
			if errors.Is(err, blob.ErrNotFound) {
				return nil // the writer has removed the object since it was listed
			}
			found[i] = parseUnfinished(string(data), positions[m.firstRank], rank)
			return err
		})
	}
	err := group.Wait()
	return slices.Concat(found...), err
}

func parseUnfinished(data string, position int64, rank *int) []gang.LogLine {
	follows, records, _ := strings.Cut(data, "\n")
	if follows != strconv.FormatInt(position, 10) {
		return nil
	}
	var lines []gang.LogLine
	for record := range strings.Lines(records) {
		line, ok := parseRecord(record)
		if ok && isSelected(line, rank) {
			lines = append(lines, line)
		}
	}
	return lines
}
