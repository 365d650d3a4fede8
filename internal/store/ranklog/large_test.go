package ranklog

import (
	"errors"
	"fmt"
	"os"
	"slices"
	"testing"
	"time"

	"github.com/gangd/gangd/gangd/client"
	"github.com/gangd/gangd/internal/gang"
	"github.com/gangd/gangd/internal/store/blob/blobtest"
)

// writeSegments fills about n segments, and returns their lines.
func writeSegments(w *Writer, n int) (lines []string) {
	for i := range n * segmentBytes / 8000 {
		lines = append(lines, fmt.Sprintf("%-8000d", i))
		w.Event(w.firstRank, gang.LogStdout, lines[i])
	}
	return lines
}

func TestWriter_BuffersOnDiskDuringOutage(t *testing.T) {
	f := newFixture(t)
	dir := t.TempDir()
	w := NewWriter(f.prefix(), 0)
	w.SaveTo(dir)
	want := writeSegments(w, 2*memorySegments)
	inMemory := 0
	for _, s := range w.backlog.segments {
		inMemory += len(s.data)
	}
	if inMemory > memorySegments*segmentBytes {
		t.Errorf("%d bytes are in memory, want at most memorySegments segments", inMemory)
	}
	outage := errors.New("outage")
	if err := w.flush(t.Context(), &stalledSink{Sink: f.Store, stall: func() error { return outage }}); err != outage {
		t.Fatal(err)
	}
	w.Close()
	f.check(w.Run(t.Context(), f.Store))
	f.checkLines(&client.LogQuery{}, false, want...)
	if files, err := os.ReadDir(dir); err != nil || len(files) > 0 {
		t.Errorf("%d files remain on disk (error: %v), want none", len(files), err)
	}
}

func TestWriter_ReportsLinesLostWithoutDiskSpace(t *testing.T) {
	f := newFixture(t)
	w := NewWriter(f.prefix(), 0)
	w.SaveTo(os.DevNull)
	written := writeSegments(w, memorySegments+4)
	f.flush(w)
	page, err := f.Read(t.Context(), &f.gang, client.LogQuery{})
	if err != nil || !page.LinesMissing {
		t.Errorf("the first page has LinesMissing = %t (error: %v), want true", page.LinesMissing, err)
	}
	f.checkLines(&client.LogQuery{Tail: new(1)}, false, written[len(written)-1])
}

// Rank 1 prints only in the first segment, so its tail takes several requests.
func TestRead_LogsWithManySegments(t *testing.T) {
	const segments = 2*searchSegments + 10
	for _, f := range []*fixture{newFixture(t), fixtureAt(t, blobtest.NewS3(t).URL)} {
		var want []string
		for number := range segments {
			for _, firstRank := range []int{0, 8} {
				want = append(want, fmt.Sprint(firstRank, ":", number))
				rank := firstRank
				if len(want) == 1 {
					rank = 1
				}
				record := appendRecord(nil, time.UnixMicro(int64(len(want))), rank, gang.LogStdout, []byte(want[len(want)-1]), lineEnd)
				f.check(f.Store.Replace(t.Context(), segmentKey(f.prefix(), firstRank, number), record, "text/plain"))
			}
		}
		f.checkLines(&client.LogQuery{}, false, want...)
		f.checkLines(&client.LogQuery{Tail: new(3)}, false, want[len(want)-3:]...)
		f.checkLines(&client.LogQuery{Tail: new(3), Rank: new(1)}, false, want[0])
		f.checkLines(&client.LogQuery{Tail: new(3), Rank: new(2)}, false)

		members, err := listPage(t.Context(), f.Store, f.prefix(), map[int]int64{0: 50 * segmentBytes, 8: (segments - 1) * segmentBytes})
		f.check(err)
		if len(members[0].segments) != pageSegments || len(members[1].segments) != 1 {
			t.Errorf("listPage listed %d and %d segments, want pageSegments and 1", len(members[0].segments), len(members[1].segments))
		}
	}
}

func TestListing_FindsSegmentsThatTheScanMissed(t *testing.T) {
	f := newFixture(t)
	w := NewWriter(f.prefix(), 0)
	writeSegments(w, 4)
	f.flush(w)
	members, err := listMembers(t.Context(), f.Store, f.prefix())
	f.check(err)
	m := members[0]
	m.segments = slices.Clone(m.segments[3:])
	l := listing{prefix: f.prefix()}
	f.check(l.addOverlooked(t.Context(), f.Store, &m))
	if !slices.Equal(m.segments, members[0].segments) {
		t.Errorf("got %v, want %v", m.segments, members[0].segments)
	}
}
