package ranklog

import (
	"fmt"
	"io"
	"slices"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/gangd/gangd/gangd/client"
	"github.com/gangd/gangd/internal/gang"
	"github.com/gangd/gangd/internal/store/blob/blobtest"
)

// uploadBudget is the part of the 2 s from a write to the screen that remains after a follower's polling interval.
const uploadBudget = 2*time.Second - client.LogPollInterval

// poll reads one page, and returns its lines followed by the unfinished ones, which end in "~".
func (f *fixture) poll(q *client.LogQuery) (texts []string) {
	f.Helper()
	page, err := f.Read(f.Context(), &f.gang, *q)
	f.check(err)
	q.Cursor = page.Cursor
	for _, l := range page.Lines {
		texts = append(texts, l.Text)
	}
	for _, l := range page.Unfinished {
		texts = append(texts, l.Text+"~")
	}
	return texts
}

func (f *fixture) checkPoll(q *client.LogQuery, want ...string) {
	f.Helper()
	if got := f.poll(q); !slices.Equal(got, want) {
		f.Fatalf("got %q, want %q", got, want)
	}
}

func TestUnfinishedLine_AppearsAndIsFinishedOnce(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		f := newFixture(t)
		w := NewWriter(f.prefix(), 0)
		stderr := w.Stream(0, gang.LogStderr)
		followLog(w)
		go w.Run(t.Context(), f.Store)
		var query client.LogQuery
		for _, step := range []struct {
			write string
			want  []string
		}{
			{"\repoch 1 of 3\repoch 2 of 3", []string{"epoch 2 of 3~"}},
			{"", []string{"epoch 2 of 3~"}},
			{"\repoch 3 of 3\nsaving.\xc3", []string{"epoch 3 of 3", "saving.~"}},
			{"\xa9 done\n", []string{"saving.é done"}},
			{"", nil},
		} {
			io.WriteString(stderr, step.write)
			time.Sleep(uploadBudget)
			f.checkPoll(&query, step.want...)
			f.checkPoll(&client.LogQuery{Rank: new(1)})
		}
		f.checkPoll(&client.LogQuery{}, "epoch 3 of 3", "saving.é done")
	})
}

func TestUnfinishedLine_KeepsUpWithAProgramThatNeverPauses(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		f := newFixture(t)
		w := NewWriter(f.prefix(), 0)
		stdout := w.Stream(0, gang.LogStdout)
		followLog(w)
		go w.Run(t.Context(), f.Store)
		const pace = 50 * time.Millisecond
		for written := 1; written <= 1000; written++ {
			io.WriteString(stdout, ".")
			time.Sleep(pace)
			shown := strings.Count(strings.Join(f.poll(&client.LogQuery{}), ""), ".")
			if lag := time.Duration(written-shown) * pace; lag > uploadBudget {
				t.Fatalf("only %d of %d dots are shown, a lag of more than uploadBudget", shown, written)
			}
		}
	})
}

func TestProgressBars_LeaveOnlyTheirLastState(t *testing.T) {
	// These are the updates of a tqdm bar, and of one that is nested in it.
	for _, update := range []string{"\rstep %d", "\n\rstep %d\x1b[A"} {
		f := newFixture(t)
		w := NewWriter(f.prefix(), 0)
		stderr := w.Stream(0, gang.LogStderr)
		io.WriteString(stderr, "start\n")
		for step := range 36_000 {
			fmt.Fprintf(stderr, update, step)
		}
		io.WriteString(stderr, "Traceback (most recent call last):\nValueError\n")
		w.Event(0, gang.LogFailed, "exit 1")
		f.flush(w)
		lines, _ := f.readAll(&client.LogQuery{})
		failure, err := f.FirstFailure(t.Context(), &f.gang, 1)
		f.check(err)
		if len(lines) > 5 || len(failure.Traceback) != 2 || !strings.HasPrefix(failure.Traceback[0], "step 35999") {
			t.Errorf("%q: got %d lines and the traceback %q, want only the bar's last state", update, len(lines), failure.Traceback)
		}
	}
}

func TestUnfinishedLine_IsHiddenOnceItsEndIsStored(t *testing.T) {
	for _, f := range []*fixture{newFixture(t), fixtureAt(t, blobtest.NewS3(t).URL)} {
		w := NewWriter(f.prefix(), 0)
		stdout := w.Stream(0, gang.LogStdout)
		io.WriteString(stdout, "half")
		w.streams[0].started = time.Time{}
		f.check(w.upload(t.Context(), f.Store))
		f.checkPoll(&client.LogQuery{}, "half~")
		io.WriteString(stdout, " and half\n")
		f.flush(w)
		f.checkPoll(&client.LogQuery{}, "half and half")
	}
}

func TestUnfinishedLine_BecomesFinalAfterNodeLoss(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		f := newFixture(t)
		w := NewWriter(f.prefix(), 0)
		io.WriteString(w.Stream(0, gang.LogStderr), "\r40%")
		time.Sleep(unfinishedAfter)
		f.check(w.upload(t.Context(), f.Store))
		f.endAttempt(gang.Failed, 1)
		lines, _ := f.readAll(&client.LogQuery{})
		if len(lines) != 2 || lines[0].Text != "40%" || lines[1].Kind != gang.LogDropped {
			t.Errorf("got %v, want the unfinished line and then a notice", lines)
		}
		_, err := f.FirstFailure(t.Context(), &f.gang, 1)
		f.check(err)
	})
}
