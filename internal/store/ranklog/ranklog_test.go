package ranklog

import (
	"errors"
	"fmt"
	"io"
	"slices"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/gangd/gangd/gangd/client"
	"github.com/gangd/gangd/internal/gang"
	"github.com/gangd/gangd/internal/gang/ganginfo"
	"github.com/gangd/gangd/internal/store/blob"
	"github.com/gangd/gangd/internal/store/blob/blobtest"
)

// fixture is a running gang and the store of its logs.
type fixture struct {
	*testing.T
	Reader
	gang gang.Record
}

func newFixture(t *testing.T) *fixture { return fixtureAt(t, "file://"+t.TempDir()) }

func fixtureAt(t *testing.T, url string) *fixture {
	store, err := blob.Open(t.Context(), url)
	if err != nil {
		t.Fatal(err)
	}
	return &fixture{t, Reader{Store: store}, gang.Record{ID: "a-00000000", State: gang.Running, Attempt: 1}}
}

func (f *fixture) check(err error) {
	f.Helper()
	if err != nil {
		f.Fatal(err)
	}
}

func (f *fixture) prefix() string { return Prefix(f.gang.ID, f.gang.Accepted, f.gang.Attempt) }

func (f *fixture) flush(w *Writer) { f.check(w.flush(f.Context(), f.Store)) }

// readAll reads all available pages and advances the query.
func (f *fixture) readAll(q *client.LogQuery) (lines []gang.LogLine, complete bool) {
	f.Helper()
	for {
		page, err := f.Read(f.Context(), &f.gang, *q)
		f.check(err)
		lines = append(lines, page.Lines...)
		q.Cursor = page.Cursor
		if !page.More {
			return lines, page.Complete
		}
	}
}

func (f *fixture) checkLines(q *client.LogQuery, wantComplete bool, want ...string) {
	f.Helper()
	lines, done := f.readAll(q)
	if !slices.EqualFunc(lines, want, func(l gang.LogLine, text string) bool { return l.Text == text }) || done != wantComplete {
		f.Fatalf("got %.40v, complete %v; want %.40q, complete %v", lines, done, want, wantComplete)
	}
}

func TestRead_FollowsAcrossAttempts(t *testing.T) {
	for _, f := range []*fixture{newFixture(t), fixtureAt(t, blobtest.NewS3(t).URL)} {
		var follow client.LogQuery
		f.checkLines(&follow, false)
		w := NewWriter(f.prefix(), 0)
		for rank, text := range []string{"one", "two"} {
			w.Event(rank, gang.LogStdout, text)
			f.flush(w)
			f.checkLines(&follow, false, text)
		}
		w.Close()
		f.flush(w)
		f.gang.State = gang.Queued
		f.checkLines(&follow, false)
		f.gang.State = gang.Succeeded
		f.gang.Attempt = 2
		w = NewWriter(f.prefix(), 0)
		w.Event(0, gang.LogStderr, "three")
		w.Close()
		f.check(w.Run(t.Context(), f.Store))
		f.checkLines(&follow, true, "three")
		f.checkLines(&client.LogQuery{}, true, "three")
		f.checkLines(&client.LogQuery{Attempt: 1, Rank: new(1)}, true, "two")
		for _, q := range []client.LogQuery{{Cursor: "?"}, {Attempt: 1, Cursor: follow.Cursor}} {
			if _, err := f.Read(t.Context(), &f.gang, q); !errors.Is(err, ganginfo.ErrLogCursor) {
				t.Errorf("%+v: got %v, want ganginfo.ErrLogCursor", q, err)
			}
		}
	}
}

func TestStream_SplitsOutputIntoLines(t *testing.T) {
	f := newFixture(t)
	w := NewWriter(f.prefix(), 0)
	s := w.Stream(0, gang.LogStdout)
	long := strings.Repeat("x", maxTextBytes-1)
	w.Close()
	for _, chunk := range []string{"a", " b\r", "\n\n\r1%\r2%\n", long + "é\n", "\xff\x00"} {
		io.WriteString(s, chunk)
	}
	s.Close()
	f.check(w.Run(t.Context(), f.Store))
	f.checkLines(&client.LogQuery{}, false, "a b", "", "2%", long, "é", "\xff\x00")
	lines, _ := f.readAll(&client.LogQuery{})
	for _, l := range lines {
		if want := l.Text == long || l.Text == "\xff\x00"; l.Partial != want {
			t.Errorf("line %.10q has Partial = %t, want the opposite", l.Text, l.Partial)
		}
	}
}

func TestRead_MergesMembersByTime(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		f := newFixture(t)
		writers := []*Writer{NewWriter(f.prefix(), 0), NewWriter(f.prefix(), 8)}
		var want []string
		for i := range 3000 {
			w := writers[min(i%3, 1)]
			want = append(want, fmt.Sprintf("%-1000d", i))
			w.Event(w.firstRank, gang.LogStdout, want[i])
			time.Sleep(time.Millisecond)
		}
		f.flush(writers[0])
		f.flush(writers[1])
		f.checkLines(&client.LogQuery{}, false, want...)
		if lines, _ := f.readAll(&client.LogQuery{Rank: new(8)}); len(lines) != 2000 {
			t.Errorf("rank 8 has %d lines, want 2000", len(lines))
		}
	})
}

func TestWriter_LargeLogKeepsStartAndEnd(t *testing.T) {
	const total, limit = 3000, 40
	for _, flushEvery := range []int{100, total} {
		f := newFixture(t)
		w := NewWriter(f.prefix(), 0)
		w.backlog.limit = limit
		w.SaveTo(t.TempDir())
		for i := 1; i <= total; i++ {
			w.Event(0, gang.LogStdout, fmt.Sprintf("%-4000d", i))
			if len(w.backlog.segments) > limit {
				t.Fatalf("the backlog has %d segments, more than its limit", len(w.backlog.segments))
			}
			if i%flushEvery == 0 {
				f.flush(w)
			}
		}
		members, err := listMembers(t.Context(), f.Store, f.prefix())
		f.check(err)
		segments := slices.CompactFunc(members[0].segments, func(a, b storedSegment) bool { return a.number() == b.number() })
		if len(segments) != limit {
			t.Errorf("%d segments are stored, want %d", len(segments), limit)
		}
		lines, _ := f.readAll(&client.LogQuery{})
		first := strings.TrimSpace(lines[0].Text)
		last := strings.TrimSpace(lines[len(lines)-1].Text)
		gaps := slices.DeleteFunc(lines, func(l gang.LogLine) bool { return l.Kind != gang.LogDropped })
		if first != "1" || last != fmt.Sprint(total) || len(gaps) != 1 {
			t.Errorf("got lines %s to %s with %d gaps, want the first and last line and one gap", first, last, len(gaps))
		}
	}
}

func TestRead_WaitsForFinalUpload(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		f := newFixture(t)
		f.gang.State = gang.Failed
		f.gang.AddAttempt(gang.Attempt{N: 1, Ended: time.Now().UnixMilli(), Members: make([]gang.AttemptMember, 1)})
		f.checkLines(&client.LogQuery{}, true) // stops waiting, as it would for a lost node
		w := NewWriter(f.prefix(), 0)
		w.Event(0, gang.LogStdout, "late")
		time.AfterFunc(2*time.Second, w.Close)
		go w.Run(t.Context(), f.Store)
		started := time.Now()
		f.checkLines(&client.LogQuery{}, true, "late")
		if waited := time.Since(started); waited < 2*time.Second || waited >= uploadWait {
			t.Errorf("waited %v for a log that was complete after 2s", waited)
		}
	})
}

func TestFirstFailure_FindsRankThatFailedFirst(t *testing.T) {
	const traceback = "stderr [rank]: Traceback (most recent call last):"
	// Each record is "SECONDS RANK KIND TEXT". The result is the rank and its last line.
	for name, c := range map[string]struct {
		records []string
		want    string
	}{
		"a peer exits first":  {[]string{"1 1 " + traceback, "1 1 stderr ValueError", "2 0 " + traceback, "3 0 failed exit 1"}, "1 ValueError"},
		"handled exception":   {[]string{"1 0 " + traceback, "5 0 stdout step", "6 1 stderr no data", "6 1 failed exit 2"}, "1 no data"},
		"old traceback":       {[]string{"1 0 " + traceback, "99 1 stderr no data", "99 1 failed exit 2"}, "1 no data"},
		"killed rank":         {[]string{"1 1 stderr allocating", "2 0 " + traceback, "3 0 failed exit 1", "4 1 killed OOM"}, "1 allocating"},
		"output after report": {[]string{"1 0 failed error", "2 0 stderr panic: x", "2 1 " + traceback}, "0 panic: x"},
		"only a lost peer":    {[]string{"1 0 " + traceback, "1 0 peer_lost reset"}, ""},
		"cancelled":           {[]string{"1 0 " + traceback}, ""},
	} {
		f := newFixture(t)
		logs := make([]string, 2)
		for _, r := range c.records {
			seconds, rest, _ := strings.Cut(r, " ")
			logs[rest[0]-'0'] += seconds + "000000 " + rest + "\n"
		}
		for rank, log := range logs {
			f.check(f.Store.Replace(t.Context(), segmentKey(f.prefix(), rank, 0), []byte(log), "text/plain"))
		}
		failure, err := f.FirstFailure(t.Context(), &f.gang, 1)
		got := ""
		if failure != nil {
			got = fmt.Sprint(failure.Rank, " ", failure.Traceback[len(failure.Traceback)-1])
		}
		if err != nil || got != c.want {
			t.Errorf("%s: got %q, %v; want %q", name, got, err, c.want)
		}
	}
}

func TestRead_SkipsDamagedRecords(t *testing.T) {
	f := newFixture(t)
	damaged := "\n1 x stdout a\n" + strings.Repeat("\x00", 3*minReadBytes) + "\n1 0 stdout kept\n2 0"
	for _, key := range []string{segmentKey(f.prefix(), 0, 0), f.prefix() + "stray"} {
		f.check(f.Store.Replace(t.Context(), key, []byte(damaged), "text/plain"))
	}
	f.checkLines(&client.LogQuery{}, false, "kept")
}

func TestExpire_RemovesOnlyLogsThatAreNotExempt(t *testing.T) {
	for _, f := range []*fixture{newFixture(t), fixtureAt(t, blobtest.NewS3(t).URL)} {
		w := NewWriter(f.prefix(), 0)
		w.Event(0, gang.LogStdout, "kept")
		f.flush(w)
		expire := func(e Expiry) time.Time {
			next, err := Expire(t.Context(), f.Store, e)
			f.check(err)
			return next
		}
		later := time.Now().Add(2 * time.Hour)
		expire(Expiry{Cutoff: time.Now().Add(-time.Hour)})
		expire(Expiry{Cutoff: later, From: expire(Expiry{Cutoff: later, Only: func(gang.ID) bool { return false }})})
		from := expire(Expiry{Cutoff: later, Live: map[gang.ID]bool{f.gang.ID: true}})
		f.checkLines(&client.LogQuery{}, false, "kept")
		expire(Expiry{Cutoff: later, From: from})
		f.checkLines(&client.LogQuery{}, false)
	}
}
