package command

import (
	"context"
	"errors"
	"maps"
	"os"
	"path/filepath"
	"slices"
	"testing"
	"testing/fstest"

	"github.com/gangd/gangd/internal/command/credential"
	"github.com/gangd/gangd/internal/gang"
)

// failedLogs serves two attempts, one per page, of a gang whose rank 1 failed.
type failedLogs struct{}

func (failedLogs) Read(_ context.Context, _ *gang.Record, q gang.LogQuery) (gang.LogPage, error) {
	if q.Cursor == "" {
		return gang.LogPage{Attempt: 1, Cursor: "next", More: true, Lines: []gang.LogLine{{Time: clock, Kind: gang.LogStdout, Text: "\x1b[1mstep 1"}}}, nil
	}
	return gang.LogPage{Attempt: 2, Complete: true, Lines: []gang.LogLine{{Time: clock, Rank: 1, Kind: gang.LogFailed, Text: "exited with code 1"}}}, nil
}

func (failedLogs) FirstFailure(context.Context, *gang.Record, int) (*gang.RankFailure, error) {
	return &gang.RankFailure{Rank: 1, Time: clock, Message: "exited with code 1", Traceback: []string{"Traceback (most recent call last):", "ValueError: empty batch"}}, nil
}

func TestLocalFiles(t *testing.T) {
	dir := t.TempDir()
	err := errors.Join(
		os.CopyFS(dir, fstest.MapFS{
			"src/a.py": {}, "src/pkg/b.py": {}, "src/.env": {}, "src/.git/config": {}, "src/__pycache__/a.pyc": {},
			"empty/.keep": {}, "linked/a": {}, "large": {},
		}),
		os.Symlink("../src/.env", filepath.Join(dir, "linked/b")),
		os.Truncate(filepath.Join(dir, "large"), gang.MaxFileBytes+1),
	)
	if err != nil {
		t.Fatal(err)
	}
	for local, want := range map[string][]string{
		"src": {"x/a.py", "x/pkg/b.py"}, "src/.env": {"x"}, "linked/b": {"x"},
		"missing": nil, "empty": nil, "linked": nil, "large": nil,
	} {
		ids, err := newLocalFiles(filepath.Join(dir, "g.hcl"), credential.NewFinder(nil, nil)).resolve("x", local)
		if got := slices.Sorted(maps.Keys(ids)); !slices.Equal(got, want) || (err == nil) != (want != nil) {
			t.Errorf("%s: got %q, %v; want %q", local, got, err, want)
		}
	}
}
