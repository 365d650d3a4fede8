package ranklog

import (
	"fmt"
	"testing"
	"testing/synctest"
	"time"

	"github.com/gangd/gangd/gangd/client"
	"github.com/gangd/gangd/internal/gang"
)

func TestRead_TailIsTheEndOfTheWholeLog(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		f := newFixture(t)
		writers := []*Writer{NewWriter(f.prefix(), 0), NewWriter(f.prefix(), 2), NewWriter(f.prefix(), 4)}
		writers[2].Event(4, gang.LogStdout, "early")
		writers[2].Close()
		for i := range 900 { // several segments
			time.Sleep(time.Millisecond)
			rank := i * i % 7 % 4
			writers[rank/2].Event(rank, gang.LogStdout, fmt.Sprintf("%-1000d", i))
		}
		for _, w := range writers {
			f.flush(w)
		}
		for _, rank := range []*int{nil, new(1), new(4)} {
			all, _ := f.readAll(&client.LogQuery{Rank: rank})
			for _, n := range []int{0, 1, 10, 600, 5000} {
				var want []string
				for _, l := range all[max(0, len(all)-n):] {
					want = append(want, l.Text)
				}
				f.checkLines(&client.LogQuery{Rank: rank, Tail: &n}, false, want...)
			}
		}

		follow := client.LogQuery{Tail: new(0)}
		f.checkLines(&follow, false)
		for _, w := range writers[:2] {
			w.Event(w.firstRank, gang.LogStdout, "new")
			w.Close()
			f.flush(w)
		}
		f.endAttempt(gang.Succeeded, len(writers))
		f.checkLines(&follow, true, "new", "new")
		f.checkLines(&client.LogQuery{Tail: new(1)}, true, "new")
	})
}
