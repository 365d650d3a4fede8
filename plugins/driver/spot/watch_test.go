package spot

import (
	"context"
	"errors"
	"os"
	"path/filepath"
	"testing"
	"testing/synctest"
	"time"

	"github.com/hashicorp/go-hclog"
)

func TestFile_ParsesNotices(t *testing.T) {
	path := filepath.Join(t.TempDir(), "notice")
	source, err := Parse("file:" + path)
	if err != nil {
		t.Fatal(err)
	}
	checkNotice(t, source, time.Time{}, "")
	for content, want := range map[string]struct {
		goneAt time.Time
		reason string
	}{
		"":                              {now.Add(30 * time.Second), path},
		"2m the price rose\nignored":    {now.Add(2 * time.Minute), "the price rose"},
		"2026-12-24T23:00:00Z moved\n":  {now.Add(time.Hour), "moved"},
		"2026-12-25T00:00:00+01:00    ": {now.Add(time.Hour), path},
	} {
		if err := errors.Join(os.WriteFile(path, []byte(content), 0o600), os.Chtimes(path, now, now)); err != nil {
			t.Fatal(err)
		}
		checkNotice(t, source, want.goneAt, want.reason)
	}
	if err := os.WriteFile(path, []byte("soon"), 0o600); err != nil {
		t.Fatal(err)
	}
	if n, err := source.poll(t.Context(), now); err == nil {
		t.Errorf("poll of an invalid time = %+v, want an error", n)
	}
	for _, s := range []string{"", "file:relative", "file:", "AWS"} {
		if source, err := Parse(s); err == nil {
			t.Errorf("Parse(%q) = %v, want an error", s, source)
		}
	}
}

// scriptedSource is a Source that returns the next notice of a list at each poll.
type scriptedSource struct {
	notices []Notice // a notice with a time but no reason stands for an error
	next    int
}

func (s *scriptedSource) poll(context.Context, time.Time) (Notice, error) {
	n := s.notices[min(s.next, len(s.notices)-1)]
	s.next++
	if n.Reason == "" && !n.GoneAt.IsZero() {
		return Notice{}, errors.New("it does not answer")
	}
	return n, nil
}

// Each change is reported once. The last notice stays in effect while polls fail, and a time that is estimated again
// each second is not a change.
func TestWatch_ReportsEachChangeOnce(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		failed := Notice{GoneAt: now}
		first := Notice{GoneAt: now, Reason: "a"}
		moved := Notice{GoneAt: now.Add(time.Hour), Reason: "a"}
		soon := Notice{GoneAt: now, Reason: "b", estimated: true}
		later := Notice{GoneAt: now.Add(time.Second), Reason: "b", estimated: true}
		var reported []Notice
		ctx, cancel := context.WithTimeout(t.Context(), 20*time.Second)
		defer cancel()
		Watch(ctx, &scriptedSource{notices: []Notice{{}, failed, first, first, failed, first, moved, soon, later, {}, {}}}, hclog.NewNullLogger(), func(n Notice) { reported = append(reported, n) })
		want := []Notice{first, moved, soon, {}}
		if len(reported) != len(want) {
			t.Fatalf("reported %+v, want %+v", reported, want)
		}
		for i := range want {
			if reported[i] != want[i] {
				t.Errorf("reported %+v, want %+v", reported[i], want[i])
			}
		}
	})
}
