package ranklog

import (
	"context"
	"errors"
	"fmt"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/gangd/gangd/gangd/client"
	"github.com/gangd/gangd/internal/gang"
)

// stalledSink delays its first request, as a suspended server does, while more lines are written.
type stalledSink struct {
	Sink
	stall func() error
	late  func() error
}

func (s *stalledSink) Replace(ctx context.Context, key string, content []byte, contentType string) error {
	replace := func() error { return s.Sink.Replace(ctx, key, content, contentType) }
	if s.late == nil {
		s.late = replace
		if err := s.stall(); err != nil {
			return err
		}
	}
	return replace()
}

func TestWriter_LateRequestLosesNoLines(t *testing.T) {
	for _, linesDuringStall := range []int{0, 3, 100} { // 100 lines fill more than one segment
		for _, outcome := range []error{nil, errors.New("timeout")} {
			synctest.Test(t, func(t *testing.T) {
				f := newFixture(t)
				w := NewWriter(f.prefix(), 0)
				var want []string
				write := func() {
					want = append(want, fmt.Sprint(len(want), strings.Repeat(".", 8000)))
					w.Event(0, gang.LogStdout, want[len(want)-1])
				}
				sink := &stalledSink{Sink: f.Store, stall: func() error {
					for range linesDuringStall {
						write()
					}
					time.Sleep(time.Minute)
					return outcome
				}}
				write()
				if err := w.flush(t.Context(), sink); err != outcome {
					t.Fatal(err)
				}
				write()
				w.Close()
				f.check(w.Run(t.Context(), sink))
				f.check(sink.late())
				f.checkLines(new(client.LogQuery), false, want...)
			})
		}
	}
}

type slowSink struct{ Sink }

func (s slowSink) Replace(ctx context.Context, key string, content []byte, contentType string) error {
	time.Sleep(maxBackoff)
	return s.Sink.Replace(ctx, key, content, contentType)
}

// busySink counts its uploads, which take two seconds each.
type busySink struct{ uploads int }

func (s *busySink) Remove(context.Context, ...string) error { return nil }

func (s *busySink) Replace(context.Context, string, []byte, string) error {
	s.uploads++
	time.Sleep(2 * time.Second)
	return nil
}

func TestWriter_BusyStoreGetsFewerUploads(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		w := NewWriter("logs/a/", 0)
		sink := new(busySink)
		followLog(w)
		go func() {
			defer w.Close()
			for range 600 {
				w.Event(0, gang.LogStdout, "step")
				time.Sleep(time.Second)
			}
		}()
		if err := w.Run(t.Context(), sink); err != nil || sink.uploads > 105 {
			t.Errorf("%d uploads in 600 s, %v; want one in 6 s", sink.uploads, err)
		}
	})
}

func TestWriter_SlowStoreLosesNoLinesOfSmallLog(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		f := newFixture(t)
		w := NewWriter(f.prefix(), 0)
		followLog(w)
		var want []string
		go func() {
			defer w.Close()
			for i := range 900 {
				want = append(want, fmt.Sprint("step ", i))
				w.Event(0, gang.LogStdout, want[i])
				time.Sleep(time.Second)
			}
		}()
		f.check(w.Run(t.Context(), slowSink{f.Store}))
		f.checkLines(new(client.LogQuery), false, want...)
	})
}
