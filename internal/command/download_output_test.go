package command

import (
	"context"
	"io"
	"io/fs"
	"maps"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/gangd/gangd/gangd/client"
	"github.com/gangd/gangd/internal/api"
	"github.com/gangd/gangd/internal/command/internal/cmdline"
	"github.com/gangd/gangd/internal/command/internal/commandtest"
	"github.com/gangd/gangd/internal/command/internal/destination"
	"github.com/gangd/gangd/internal/command/internal/exit"
	"github.com/gangd/gangd/internal/command/internal/fetch"
	"github.com/gangd/gangd/internal/command/internal/terminal"
	"github.com/gangd/gangd/internal/gang"
	"github.com/gangd/gangd/internal/store/blob"
	"github.com/gangd/gangd/internal/store/delivery"
	"github.com/gangd/gangd/internal/store/dirtar"
	"github.com/gangd/gangd/internal/store/pieces"
)

// joinedPieces serves an archive that is stored in pieces as one file, as the agent does.
type joinedPieces struct{ store *blob.Store }

func (j joinedPieces) Open(ctx context.Context, key string) (io.ReadSeekCloser, error) {
	return pieces.Open(ctx, j.store, key)
}

func (j joinedPieces) OpenVerified(ctx context.Context, a gang.Artifact) (io.ReadSeekCloser, error) {
	return pieces.OpenVerified(ctx, j.store, a)
}

func (j joinedPieces) Fetch(ctx context.Context, a gang.Artifact, to io.Writer) error {
	return pieces.Fetch(ctx, j.store, a, to)
}

// sizes maps file names to sizes. A negative size stands for a link to "model".
type sizes = map[string]int64

// unreadable is the name of a file that uploadOutput cannot store.
const unreadable = "unreadable"

// uploadOutput uploads the files that a member wrote in an attempt.
func (g *savingGang) uploadOutput(attempt, member int, written sizes) {
	dir, err := os.OpenRoot(g.t.TempDir())
	g.must(err)
	for name, size := range written {
		if size < 0 {
			g.must(dir.Symlink("model", name))
			continue
		}
		g.must(dir.WriteFile(name, make([]byte, size), 0o755))
	}
	files := new(dirtar.Listing)
	defer files.Close()
	files.Add(g.t.Context(), dirtar.Source{Root: dir})
	g.must(dir.RemoveAll(unreadable))
	ref := delivery.Ref{Gang: g.ID, Attempt: attempt, Member: member}
	g.must(delivery.Upload{Ref: ref, Files: files, Checkpoint: new(dirtar.Listing)}.Put(g.t.Context(), g.store))
}

// downloaded returns the files below a directory, which may be absent.
func downloaded(t *testing.T, dir string) sizes {
	got := sizes{}
	_ = filepath.Walk(dir, func(path string, _ fs.FileInfo, _ error) error {
		info, err := os.Stat(path)
		if err == nil && !info.IsDir() && info.Name() != destination.MarkerName {
			got[strings.TrimPrefix(path, dir+"/")] = info.Size()
			if info.Mode()&0o100 == 0 {
				t.Errorf("%s is no longer executable", path)
			}
		}
		return err
	})
	return got
}

func TestDownload_PartialOutput(t *testing.T) {
	retried := func(g *savingGang) {
		g.uploadOutput(1, 0, sizes{"model": 7, "log": 3})
		g.uploadOutput(2, 0, sizes{"log": 1})
		g.uploadOutput(2, 1, sizes{"log": 2})
		g.uploadOutput(3, 0, nil)
	}
	merged := sizes{"log": 1, "log.member-1": 2, "log.attempt-1": 3, "model": 7}
	for name, c := range map[string]struct {
		prepare        func(*savingGang)
		flag, wantText string
		code           int
		want           sizes
	}{
		"refused without -partial":     {retried, "-partial=false", "output is partial", exit.Refused, merged},
		"all attempts":                 {retried, "-partial", "attempts 1-2 of 4", exit.OK, merged},
		"one attempt":                  {retried, "-attempt=1", "attempt 1 of 4", exit.OK, sizes{"model": 7, "log": 3}},
		"attempt without files":        {retried, "-attempt=4", "no output", exit.Refused, nil},
		"older driver":                 {func(g *savingGang) { g.OutputWarning = "older driver" }, "-partial", "older driver", exit.Refused, nil},
		"no checkpoint":                {func(g *savingGang) { g.Saved = nil }, "-partial", "no output\n", exit.Refused, nil},
		"member lost without a record": {retried, "-attempt=1", "member 1 wrote no files, or lost them", exit.OK, sizes{"model": 7, "log": 3}},
		"links of both members": {func(g *savingGang) {
			g.uploadOutput(1, 0, sizes{"model": 7, "best": -1})
			g.uploadOutput(1, 1, sizes{"model": 9, "best": -1})
		}, "-partial", "members 0-1", exit.OK, sizes{"model": 7, "best": 7, "model.member-1": 9, "best.member-1": 9}},
		"node down": {func(g *savingGang) {
			g.uploadOutput(1, 1, sizes{"model": 7})
			g.AddPartial(gang.PartialMember{OutputPart: gang.OutputPart{Attempt: 1}, Ended: 1})
		}, "-partial", "member 0: files are missing", exit.OK, sizes{"model": 7}},
		"another gang's object": {func(g *savingGang) {
			a, err := g.store.PutContent(g.t.Context(), gang.ResultPrefix("other-00000000"), strings.NewReader("x"), "", "")
			g.must(err)
			g.AddPartial(gang.PartialMember{OutputPart: gang.OutputPart{Attempt: 1, Key: a.Key, SHA256: a.SHA256, Bytes: 1, File: "x"}})
		}, "-partial", "no output with this key", exit.Refused, nil},
	} {
		t.Run(name, func(t *testing.T) {
			g := newSavingGang(t)
			g.State = gang.Failed
			g.Attempt = 4
			g.GPUs = 16
			g.PerNode = 8
			c.prepare(g)
			code, _, errOut := runCLI(t.Context(), session{address: g.address, args: []string{"download", c.flag, string(g.ID), g.target}})
			got := downloaded(t, g.target)
			if code != c.code || !strings.Contains(errOut, c.wantText) || !maps.Equal(got, c.want) {
				t.Errorf("exit code %d, files %v:\n%s", code, got, errOut)
			}
		})
	}
}

// fetchers lists the ways to get the output of a gang that has succeeded. Each returns its exit code, and the
// directory with the files.
var fetchers = map[string]func(*savingGang, *terminal.Terminal, *client.Client) (int, string){
	"download": func(g *savingGang, t *terminal.Terminal, _ *client.Client) (int, string) {
		return execute(g.t.Context(), t, []string{"download", string(g.ID), g.target}), g.target
	},
	"download of an array": func(g *savingGang, t *terminal.Terminal, c *client.Client) (int, string) {
		d := fetch.Downloader{Terminal: t}
		err := d.Array(g.t.Context(), c, client.Array{State: client.Succeeded, Gangs: []client.Gang{g.asElement()}}, g.target)
		return exitCodeOf(g, t, err), filepath.Join(g.target, "3")
	},
	"run -o": func(g *savingGang, t *terminal.Terminal, c *client.Client) (int, string) {
		err := fetch.RunResults(g.t.Context(), t, c, []client.Gang{api.GangView(*g.Status)}, g.target, false)
		return exitCodeOf(g, t, err), g.target
	},
	"run -o of an array": func(g *savingGang, t *terminal.Terminal, c *client.Client) (int, string) {
		err := fetch.RunResults(g.t.Context(), t, c, []client.Gang{g.asElement()}, g.target, false)
		return exitCodeOf(g, t, err), filepath.Join(g.target, "3")
	},
	"submit -o": func(g *savingGang, t *terminal.Terminal, c *client.Client) (int, string) {
		_, err := fetch.SubmitResult(g.t.Context(), t, c, api.GangView(*g.Status), g.target)
		return exitCodeOf(g, t, err), g.target
	},
}

func (g *savingGang) asElement() client.Gang {
	element := api.GangView(*g.Status)
	element.Array = &client.ArrayElement{ID: "sea", Index: 3}
	return element
}

func exitCodeOf(g *savingGang, t *terminal.Terminal, err error) int {
	if err != nil {
		return cmdline.Fail(g.t.Context(), t, err)
	}
	return exit.OK
}

func TestFetch_MergesTheAttemptsOfASucceededGang(t *testing.T) {
	for name, c := range map[string]struct {
		first, second, want sizes
		code                int
	}{
		"both attempts":        {sizes{"best": 7, "log": 1, "same": 4}, sizes{"log": 2, "same": 4}, sizes{"best": 7, "log": 2, "log.attempt-1": 1, "same": 4}, exit.OK},
		"only the earlier one": {sizes{"best": 7}, nil, sizes{"best": 7}, exit.OK},
		"a file is missing":    {sizes{"best": 7}, sizes{"log": 2, unreadable: 1}, sizes{"best": 7, "log": 2}, exit.Refused},
	} {
		for command, fetch := range fetchers {
			t.Run(name+"/"+command, func(t *testing.T) {
				g := newSavingGang(t)
				g.State = gang.Succeeded
				g.Attempt = 2
				g.MoreOutput = true
				g.uploadOutput(1, 0, c.first)
				g.uploadOutput(2, 0, c.second)
				ref := delivery.Ref{Gang: g.ID, Attempt: 2}
				manifest, err := delivery.Read(t.Context(), g.store, ref)
				g.must(err)
				if o := manifest.Output(ref); o != nil {
					g.AddOutput(*o)
				}

				var output strings.Builder
				term := &terminal.Terminal{Out: &output, Err: &output, Now: time.Now, Getenv: commandtest.AddressOnly(g.address)}
				agent, err := client.New(client.Config{Address: g.address})
				g.must(err)
				code, dir := fetch(g, term, agent)
				got := downloaded(t, dir)
				if code != c.code || !maps.Equal(got, c.want) || strings.Contains(output.String(), "is incomplete") != (code != exit.OK) {
					t.Errorf("exit code %d, files %v:\n%s", code, got, &output)
				}
			})
		}
	}
}
