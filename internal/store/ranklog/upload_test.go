package ranklog

import (
	"context"
	"fmt"
	"io"
	"strings"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/gangd/gangd/gangd/client"
	"github.com/gangd/gangd/internal/gang"
	"github.com/gangd/gangd/internal/store/blob/blobtest"
)

// followLog simulates a reader that follows the log until the test ends.
func followLog(w *Writer) { w.Follow(time.Now().Add(24*time.Hour), func() {}) }

// countingSink is an in-memory store that counts requests. failures is how many of its first writes fail.
type countingSink struct {
	mu                      sync.Mutex
	objects                 map[string]string
	failures                int
	writes, removals, bytes int
}

func newCountingSink() *countingSink { return &countingSink{objects: make(map[string]string)} }

func (s *countingSink) Replace(_ context.Context, key string, content []byte, _ string) error {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.writes++
	if s.writes <= s.failures {
		return io.ErrUnexpectedEOF
	}
	if !strings.HasSuffix(key, ".unfinished") {
		s.bytes += len(content)
	}
	s.objects[key] = string(content)
	return nil
}

func (s *countingSink) Remove(_ context.Context, keys ...string) error {
	s.mu.Lock()
	defer s.mu.Unlock()
	for _, key := range keys {
		s.removals++
		delete(s.objects, key)
	}
	return nil
}

// content returns all objects, in no order.
func (s *countingSink) content() string {
	s.mu.Lock()
	defer s.mu.Unlock()
	var all strings.Builder
	for _, object := range s.objects {
		all.WriteString(object)
	}
	return all.String()
}

func TestWriter_RequestsPerHour(t *testing.T) {
	const lines = 36_000
	for _, c := range []struct {
		name          string
		followed, bar bool
		maxWrites     int
	}{
		{"unread", false, false, 3600 / 15},
		{"unread with a progress bar", false, true, 2 * 3600 / 15},
		{"followed", true, false, 3600 + 10},
		{"followed with a progress bar", true, true, 2*3600 + 10},
	} {
		synctest.Test(t, func(t *testing.T) {
			w := NewWriter("logs/a/", 0)
			if c.followed {
				followLog(w)
			}
			stderr := w.Stream(0, gang.LogStderr)
			go func() {
				defer w.Close()
				defer stderr.Close()
				for step := range lines {
					w.Event(0, gang.LogStdout, fmt.Sprintf("step %075d", step))
					if c.bar {
						fmt.Fprintf(stderr, "\r%d", step)
					}
					time.Sleep(time.Hour / lines)
				}
				time.Sleep(time.Hour) // an hour without output must cause no requests
			}()
			sink := newCountingSink()
			if err := w.Run(t.Context(), sink); err != nil {
				t.Fatal(err)
			}
			stored := sink.content()
			t.Logf("%s: %d writes, %d removals, %d bytes sent for %d in %d objects", c.name, sink.writes, sink.removals, sink.bytes, len(stored), len(sink.objects))
			if got := strings.Count(stored, "step"); got != lines {
				t.Errorf("%s: %d lines are stored, want %d", c.name, got, lines)
			}
			if sink.writes > c.maxWrites || sink.removals > sink.writes {
				t.Errorf("%s: want at most %d writes, and no more removals than writes", c.name, c.maxWrites)
			}
			if sink.bytes > 2*len(stored) {
				t.Errorf("%s: some bytes were sent more than twice", c.name)
			}
			if len(sink.objects) > sink.writes/10 {
				t.Errorf("%s: the log has %d objects, want at most one for every 10 writes", c.name, len(sink.objects))
			}
		})
	}
}

func TestWriter_UploadsPromptlyOnlyForFirstLineFollowerOrFailure(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		w := NewWriter("logs/a/", 0)
		sink := newCountingSink()
		go w.Run(t.Context(), sink)
		expect := func(kind gang.LogKind, text string, after time.Duration, want bool) {
			t.Helper()
			w.Event(0, kind, text)
			time.Sleep(after)
			synctest.Wait()
			if got := strings.Contains(sink.content(), text); got != want {
				t.Fatalf("line %q after %v: stored = %t, want the opposite", text, after, got)
			}
		}
		expect(gang.LogStdout, "the first line", time.Second, true)
		expect(gang.LogStdout, "unread", 10*time.Second, false)

		atConfirmation := make(chan string, 1)
		w.Follow(time.Now().Add(10*time.Second), func() { atConfirmation <- sink.content() })
		if stored := <-atConfirmation; !strings.Contains(stored, "unread") {
			t.Fatalf("Follow confirmed when the store had only %q, want all earlier lines", stored)
		}
		for i := range 9 {
			expect(gang.LogStdout, fmt.Sprint("followed ", i), time.Second, true)
		}
		time.Sleep(2 * time.Second)
		expect(gang.LogStdout, "the reader has left", 5*time.Second, false)
		expect(gang.LogFailed, "exit 1", 0, true)
		expect(gang.LogStdout, "the last words", 30*time.Second, true)
	})
}

func TestWriter_RetriesWithoutNewOutput(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		w := NewWriter("logs/a/", 0)
		sink := newCountingSink()
		sink.failures = 3
		go w.Run(t.Context(), sink)
		w.Event(0, gang.LogStdout, "only line")
		time.Sleep(time.Minute)
		if got := strings.Count(sink.content(), "only line"); got != 1 {
			t.Errorf("the line is stored %d times, want 1", got)
		}
	})
}

// writePieces uploads each of n lines separately, and returns them.
func (f *fixture) writePieces(w *Writer, n int) (lines []string) {
	for i := range n {
		lines = append(lines, fmt.Sprint("line ", i))
		w.Event(0, gang.LogStdout, lines[i])
		f.flush(w)
	}
	return lines
}

func TestRead_FollowerGetsEachLineOnceAcrossMerges(t *testing.T) {
	for _, f := range []*fixture{newFixture(t), fixtureAt(t, blobtest.NewS3(t).URL)} {
		w := NewWriter(f.prefix(), 0)
		var query client.LogQuery
		var all []string
		for _, n := range []int{1, maxPieces - 2, 1, 1, 2, maxPieces + 3} {
			lines := f.writePieces(w, n)
			all = append(all, lines...)
			f.checkLines(&query, false, lines...)
		}
		f.checkLines(&client.LogQuery{}, false, all...)
		f.checkLines(&client.LogQuery{Tail: new(10)}, false, all[len(all)-10:]...)
	}
}

// The listing has any subset of a segment's pieces, but not the segment that replaces them.
func TestRead_PiecesAreMergedDuringTheListing(t *testing.T) {
	f := newFixture(t)
	w := NewWriter(f.prefix(), 0)
	want := f.writePieces(w, 3)
	before, err := listMembers(t.Context(), f.Store, f.prefix())
	f.check(err)
	want = append(want, f.writePieces(w, maxPieces-1)...)
	after, err := listMembers(t.Context(), f.Store, f.prefix())
	f.check(err)

	for subset := range 1 << 3 {
		m := memberLog{prefix: f.prefix()}
		for i, piece := range before[0].segments {
			if subset&(1<<i) != 0 {
				m.add(piece)
			}
		}
		m.add(after[0].segments[1])
		f.check(new(listing).addOverlooked(t.Context(), f.Store, &m))
		f.checkMember(m, want)
	}
	f.checkMember(before[0], want[:3])
}

func (f *fixture) checkMember(m memberLog, want []string) {
	f.Helper()
	b, err := m.read(f.Context(), f.Store, 0, pageBytes)
	f.check(err)
	var got []string
	for _, l := range b.lines {
		got = append(got, l.Text)
	}
	if fmt.Sprint(got) != fmt.Sprint(want) {
		f.Errorf("%v: got %q, want %q", m.segments, got, want)
	}
}
