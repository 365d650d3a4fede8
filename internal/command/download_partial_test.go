package command

import (
	"context"
	"errors"
	"fmt"
	"io/fs"
	"maps"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/gangd/gangd/gangd/client"
	"github.com/gangd/gangd/internal/gang"
	"github.com/gangd/gangd/internal/store/blob"
	"github.com/gangd/gangd/internal/store/dirtar"
	"github.com/gangd/gangd/internal/store/partial"
)

var ampleLimits = partial.Limits{MaxBytes: 1 << 30, Timeout: time.Hour}

// leave uploads files of the given sizes as a member's partial output. A negative size makes a link to "model".
func (g *savingGang) leave(attempt, member int, limits partial.Limits, sizes map[string]int64) {
	dir, err := os.OpenRoot(g.t.TempDir())
	g.must(err)
	g.must(dir.Mkdir("sub", 0o755))
	for name, size := range sizes {
		if size < 0 {
			g.must(dir.Symlink("model", name))
			continue
		}
		g.must(errors.Join(dir.WriteFile(name, nil, 0o755), os.Truncate(filepath.Join(dir.Name(), name), size)))
	}
	staging, err := os.CreateTemp(g.t.TempDir(), "")
	g.must(err)
	defer staging.Close()
	u := partial.Upload{Limits: limits, Store: g.store, Gang: g.ID, Attempt: attempt, Member: member, Staging: staging}
	g.must(u.Run(g.t.Context(), func(context.Context) *dirtar.Listing {
		files := new(dirtar.Listing)
		files.Add(g.t.Context(), dirtar.Source{Root: dir})
		return files
	}))
}

func TestDownload_PartialOutput(t *testing.T) {
	type sizes = map[string]int64
	retried := func(g *savingGang) {
		g.leave(1, 0, ampleLimits, sizes{"model": 7})
		g.leave(2, 0, ampleLimits, sizes{"log": 1})
		g.leave(2, 1, ampleLimits, sizes{"log": 2})
		g.leave(3, 0, ampleLimits, nil)
	}
	oneMiB := partial.Limits{MaxBytes: 1 << 20, Timeout: time.Hour}
	preempted := func(g *savingGang) {
		g.leave(1, 1, oneMiB, sizes{"other": 1})
		for attempt := range 3 {
			g.leave(attempt+1, 0, oneMiB, sizes{"model": 400 << 10})
		}
		objects, err := g.store.Objects(g.t.Context(), gang.ResultPrefix(g.ID))
		g.must(err)
		if models := slices.DeleteFunc(objects, func(o blob.Object) bool { return o.Bytes < 400<<10 }); len(models) != 2 {
			g.t.Errorf("the store has %v, want the two models that fit", models)
		}
	}
	for name, c := range map[string]struct {
		prepare    func(*savingGang)
		flag, says string
		code       int
		want       sizes
	}{
		"is no success":             {retried, "-partial=false", "output is partial", exitRefused, sizes{"log": 1, "log.member-1": 2}},
		"newest attempt with files": {retried, "-partial", "attempt 1 left files too", exitOK, sizes{"log": 1, "log.member-1": 2}},
		"earlier attempt":           {retried, "-attempt=1", "attempt 1 of 4", exitOK, sizes{"model": 7}},
		"attempt without files":     {retried, "-attempt=4", "no partial output", exitRefused, nil},
		"older driver":              {func(g *savingGang) { g.OutputWarning = "older driver" }, "-partial", "older driver", exitRefused, nil},
		"no checkpoint":             {func(g *savingGang) { g.Saved = nil }, "-partial", "no partial output\n", exitRefused, nil},
		"size limit": {func(g *savingGang) {
			g.leave(1, 0, ampleLimits, sizes{"core": 1 << 40, "sub/model": 129 << 20, "z": 1})
		}, "-partial", `"core" (over the node's partial_output_max_mib of 1024)`, exitOK, sizes{"sub/model": 129 << 20, "z": 1}},
		"size limit across attempts": {preempted, "-attempt=1", "member 0: its files were deleted", exitOK, sizes{"other": 1}},
		"attempt within that limit":  {preempted, "-attempt=2", "attempt 2 of 4", exitOK, sizes{"model": 400 << 10}},
		"upload after a later attempt's": {func(g *savingGang) {
			g.leave(2, 0, ampleLimits, sizes{"model": 2 << 20})
			g.leave(1, 0, oneMiB, sizes{"model": 7})
		}, "-partial", "attempt 2 of 4", exitOK, sizes{"model": 2 << 20}},
		"member lost unannounced":  {retried, "-attempt=1", "member 1 wrote no files, or lost them", exitOK, sizes{"model": 7}},
		"attempt lost unannounced": {retried, "-partial", "attempts after 2 wrote no files, or lost them", exitOK, sizes{"log": 1, "log.member-1": 2}},
		"time limit": {func(g *savingGang) {
			g.leave(1, 0, partial.Limits{MaxBytes: 1 << 20}, sizes{"model": 7})
		}, "-partial", `"model" (over the node's partial_output_timeout`, exitRefused, nil},
		"later attempt with only a warning": {func(g *savingGang) {
			g.leave(1, 0, ampleLimits, sizes{"model": 7})
			g.leave(2, 0, oneMiB, sizes{"core": 2 << 20})
		}, "-partial", `attempt 2 left no files: member 0: skipped "core"`, exitOK, sizes{"model": 7}},
		"links of both members": {func(g *savingGang) {
			g.leave(1, 0, ampleLimits, sizes{"model": 7, "best": -1})
			g.leave(1, 1, ampleLimits, sizes{"model": 129 << 20, "best": -1})
		}, "-partial", "member 0-1", exitOK, sizes{"model": 7, "best": 7, "model.member-1": 129 << 20, "best.member-1": 129 << 20}},
		"node down": {func(g *savingGang) {
			g.leave(1, 1, ampleLimits, sizes{"model": 7})
			g.AddPartial(gang.PartialMember{Attempt: 1, Ended: 1})
		}, "-partial", "member 0: files are missing", exitOK, sizes{"model": 7}},
		"another gang's object": {func(g *savingGang) {
			a, err := g.store.PutContent(g.t.Context(), gang.PartialPrefix("other-00000000", 0)+"1/", strings.NewReader("x"), "", "")
			g.must(err)
			g.AddPartial(gang.PartialMember{Attempt: 1, OutputPart: gang.OutputPart{Key: a.Key, SHA256: a.SHA256, Bytes: 1, File: "x"}})
		}, "-partial", "no output with this key", exitRefused, nil},
	} {
		t.Run(name, func(t *testing.T) {
			g := newSavingGang(t)
			g.State, g.Attempt, g.GPUs, g.PerNode = gang.Failed, 4, 16, 8
			c.prepare(g)
			code, _, said := play(t.Context(), session{address: g.address, args: []string{"download", c.flag, string(g.ID), g.target}})
			got := sizes{}
			_ = filepath.Walk(g.target, func(path string, _ fs.FileInfo, _ error) error { // it may be absent
				info, err := os.Stat(path)
				if err == nil && !info.IsDir() {
					got[strings.TrimPrefix(path, g.target+"/")] = info.Size()
					if info.Mode()&0o100 == 0 {
						t.Errorf("%s is no longer executable", path)
					}
				}
				return err
			})
			if code != c.code || !strings.Contains(said, c.says) || !maps.Equal(got, c.want) {
				t.Errorf("exit code %d, files %v:\n%s", code, got, said)
			}
		})
	}
}

func TestArrayOutputNote(t *testing.T) {
	var a client.Array
	for i, warning := range []string{"", "skipped a", "skipped b", "skipped c"} {
		a.Gangs = append(a.Gangs, client.Gang{ID: fmt.Sprint("sweep-", i), Array: &client.ArrayElement{Index: i}, Outputs: []client.Output{{Warning: warning}}})
	}
	if got, want := arrayOutputNote(a), "sweep-1: member 0: skipped a; see also the status of index 2-3"; got != want {
		t.Errorf("got %q, want %q", got, want)
	}
}
