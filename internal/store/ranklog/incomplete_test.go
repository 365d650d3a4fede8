package ranklog

import (
	"slices"
	"testing"
	"testing/synctest"
	"time"

	"github.com/gangd/gangd/gangd/client"
	"github.com/gangd/gangd/internal/gang"
)

func countDropped(lines []gang.LogLine) int {
	return len(slices.DeleteFunc(slices.Clone(lines), func(l gang.LogLine) bool { return l.Kind != gang.LogDropped }))
}

func (f *fixture) endAttempt(state gang.State, members int) {
	now := time.Now().UnixMilli()
	f.gang.State = state
	f.gang.Times.Ended = now
	f.gang.AddAttempt(gang.Attempt{N: 1, Started: now, Ended: now, Members: make([]gang.AttemptMember, members)})
}

// Each of two members writes two lines, and uploads none, one or both.
func TestRead_ReportsOutputThatWasNotUploaded(t *testing.T) {
	for _, state := range []gang.State{gang.Succeeded, gang.Queued} {
		for i := range 9 {
			synctest.Test(t, func(t *testing.T) {
				f := newFixture(t)
				uploaded := []int{i / 3, i % 3}
				for rank, n := range uploaded {
					w := NewWriter(f.prefix(), rank)
					w.Event(rank, gang.LogStdout, "first")
					if n == 1 {
						f.flush(w)
					}
					w.Event(rank, gang.LogStdout, "last")
					w.Close()
					if n == 2 {
						f.flush(w)
					}
				}
				var follow client.LogQuery
				output, _ := f.readAll(&follow)
				if len(output) != uploaded[0]+uploaded[1] {
					t.Fatalf("with %v lines uploaded, the running gang's log is %v, want exactly the uploaded lines", uploaded, output)
				}
				f.endAttempt(state, 2)
				for _, q := range []*client.LogQuery{&follow, {Attempt: 1}} {
					lines, complete := f.readAll(q)
					if (countDropped(lines) > 0) != (len(output) < 4) {
						t.Errorf("with %v lines uploaded and state %s, got %v, want a notice exactly if lines are missing", uploaded, state, lines)
					}
					f.checkLines(q, complete)
					time.Sleep(settledAfter)
				}
				for rank, n := range uploaded {
					if lines, _ := f.readAll(&client.LogQuery{Rank: &rank}); (n < 2) != (countDropped(lines) > 0) {
						t.Errorf("with %v lines uploaded and state %s, got %v for rank %d, want a notice exactly if its lines are missing", uploaded, state, lines, rank)
					}
				}
			})
		}
	}
}

func TestRead_ExpiredOrDeletedLogIsEmpty(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		f := newFixture(t)
		f.Retention = time.Hour
		f.endAttempt(gang.Succeeded, 1)
		if lines, _ := f.readAll(&client.LogQuery{}); countDropped(lines) != 1 {
			t.Errorf("within the retention period, got %v, want one notice", lines)
		}
		time.Sleep(f.Retention)
		f.checkLines(&client.LogQuery{}, true)
		f.Retention = 0
		f.gang.RedactMessages()
		f.checkLines(&client.LogQuery{}, true)
	})
}

func TestRead_MissingLogOfAWideAttempt(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		f := newFixture(t)
		for rank := range gang.MaxAttemptMembers {
			w := NewWriter(f.prefix(), rank)
			w.Close()
			f.flush(w)
		}
		f.endAttempt(gang.Queued, gang.MaxAttemptMembers+1)
		if lines, _ := f.readAll(&client.LogQuery{}); countDropped(lines) != 1 {
			t.Errorf("got %v, want one notice", lines)
		}
	})
}

func TestRead_MissingLogOfAFailedLoad(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		for party, want := range map[gang.Party]int{gang.PartyGang: 1, gang.PartyTemplate: 0, "": 0} {
			f := newFixture(t)
			f.endAttempt(gang.Failed, 2)
			f.gang.Attempts[0].Started = 0
			f.gang.Attempts[0].Party = party
			f.gang.Attempts[0].Members[0].Allocation = "a"
			if lines, _ := f.readAll(&client.LogQuery{}); countDropped(lines) != want {
				t.Errorf("party %q: got %v, want %d notices", party, lines, want)
			}
		}
	})
}

func TestRead_AttemptWithoutAllocations(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		f := newFixture(t)
		f.endAttempt(gang.Failed, 2)
		f.gang.Attempts[0].Started = 0
		f.gang.Attempts[0].Party = gang.PartyGang
		if lines, _ := f.readAll(&client.LogQuery{}); len(lines) != 0 {
			t.Errorf("got the lines %v, want none", lines)
		}
	})
}

func TestRead_WaitsForASlowStore(t *testing.T) {
	for party, want := range map[gang.Party]gang.LogKind{"": gang.LogStdout, gang.PartyNode: gang.LogDropped} {
		synctest.Test(t, func(t *testing.T) {
			f := newFixture(t)
			w := NewWriter(f.prefix(), 0)
			w.Event(0, gang.LogStdout, "last")
			w.Close()
			f.endAttempt(gang.Failed, 1)
			f.gang.Attempts[0].Party = party
			defer time.AfterFunc(20*time.Second, func() { f.flush(w) }).Stop()
			if lines, _ := f.readAll(&client.LogQuery{}); len(lines) != 1 || lines[0].Kind != want {
				t.Errorf("party %q: got %v, want one %s line", party, lines, want)
			}
		})
	}
}

func TestRead_MissingLogOfAnAttemptWithoutARecord(t *testing.T) {
	for stored, want := range []int{1, 1, 0} {
		f := newFixture(t)
		for rank := range stored {
			w := NewWriter(f.prefix(), rank)
			w.Close()
			f.flush(w)
		}
		for n := range gang.MaxAttempts + 1 {
			f.gang.Attempt = n + 1
			f.gang.AddAttempt(gang.Attempt{N: n + 1, Started: 1, Members: make([]gang.AttemptMember, 2)})
		}
		if lines, _ := f.readAll(&client.LogQuery{Attempt: 1}); countDropped(lines) != want {
			t.Errorf("with %d of 2 logs stored, got %v, want a notice only if a log is missing", stored, lines)
		}
	}
}

func TestRead_WaitsForAsLongAsLinesArrive(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		f := newFixture(t)
		w := NewWriter(f.prefix(), 0)
		want := writeSegments(w, 12) // slowSink needs two minutes to upload these
		w.Close()
		f.endAttempt(gang.Succeeded, 1)
		uploaded := make(chan error)
		go func() { uploaded <- w.Run(t.Context(), slowSink{f.Store}) }()
		f.checkLines(&client.LogQuery{}, true, want...)
		f.check(<-uploaded)
	})
}

func TestRead_LinesAreMissingUnlessAFailedNodesWorkIsRepeated(t *testing.T) {
	for _, c := range []struct {
		party gang.Party
		state gang.State
		want  bool
	}{{"", gang.Succeeded, true}, {"", gang.Queued, true}, {gang.PartyNode, gang.Failed, true}, {gang.PartyNode, gang.Queued, false}} {
		synctest.Test(t, func(t *testing.T) {
			f := newFixture(t)
			f.endAttempt(c.state, 1)
			f.gang.Attempts[0].Party = c.party
			time.Sleep(settledAfter)
			page, err := f.Read(t.Context(), &f.gang, client.LogQuery{})
			if err != nil || countDropped(page.Lines) != 1 || page.LinesMissing != c.want {
				t.Errorf("case %+v: Read = %+v, %v, want one notice and the case's LinesMissing", c, page, err)
			}
		})
	}
}
