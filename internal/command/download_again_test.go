package command

import (
	"maps"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/gangd/gangd/gangd/client"
	"github.com/gangd/gangd/internal/command/internal/commandtest"
	"github.com/gangd/gangd/internal/command/internal/destination"
	"github.com/gangd/gangd/internal/command/internal/exit"
	"github.com/gangd/gangd/internal/command/internal/terminal"
	"github.com/gangd/gangd/internal/gang"
	"github.com/gangd/gangd/internal/store/delivery"
)

// placeEarlierDownload makes the target the download of the gang "old", with one file.
func (g *savingGang) placeEarlierDownload() {
	tree := destination.StagingName(filepath.Dir(g.target))
	g.must(os.Mkdir(tree, 0o755))
	g.must(os.WriteFile(filepath.Join(tree, "old"), []byte("1"), 0o755))
	_, err := destination.Publish(tree, g.target, "old")
	g.must(err)
}

// fetchAgain runs a fetcher on a target that holds an earlier download. It requires that this is moved aside, and
// returns the exit code and the new files.
func (g *savingGang) fetchAgain(command string) (int, sizes) {
	g.placeEarlierDownload()
	var output strings.Builder
	term := &terminal.Terminal{Out: &output, Err: &output, Now: time.Now, Getenv: commandtest.AddressOnly(g.address)}
	agent, err := client.New(client.Config{Address: g.address})
	g.must(err)
	code, dir := fetchers[command](g, term, agent)
	aside := g.target + ".old"
	_, err = os.Stat(filepath.Join(aside, "old"))
	if err != nil || downloaded(g.t, g.target)["old"] != 0 || !strings.Contains(output.String(), aside) {
		g.t.Errorf("the earlier download was not moved aside, or that was not reported: %v\n%s", err, &output)
	}
	return code, downloaded(g.t, dir)
}

func TestFetch_MovesAnEarlierDownloadAside(t *testing.T) {
	for command := range fetchers {
		t.Run(command, func(t *testing.T) {
			g := newSavingGang(t)
			g.State = gang.Succeeded
			g.uploadOutput(g.Attempt, 0, sizes{"model": 7})
			ref := delivery.Ref{Gang: g.ID, Attempt: g.Attempt}
			manifest, err := delivery.Read(t.Context(), g.store, ref)
			g.must(err)
			g.AddOutput(*manifest.Output(ref))
			if code, got := g.fetchAgain(command); code != exit.OK || !maps.Equal(got, sizes{"model": 7}) {
				t.Errorf("exit code %d, files %v", code, got)
			}
		})
	}
}

func TestRun_WithoutAResultLeavesNoEarlierOneInPlace(t *testing.T) {
	for _, state := range []gang.State{gang.Failed, gang.Cancelled, gang.Succeeded} {
		g := newSavingGang(t)
		g.State = state
		if _, got := g.fetchAgain("run -o"); len(got) > 0 {
			t.Errorf("%s: the directory holds %v", state, got)
		}
	}
}

func TestDownloadCheckpoint_KeepsTheEarlierDownloadUntilItIsComplete(t *testing.T) {
	g := newSavingGang(t)
	g.placeEarlierDownload()
	g.saveStep()
	g.onContent = func(string) { g.saveStep() }
	if code, _ := g.download(); code == exit.OK || g.stat("old").Size() != 1 {
		t.Fatalf("exit code %d", code)
	}

	g.mu.Lock()
	g.onContent = nil
	g.mu.Unlock()
	code, errOut := g.download()
	entries, _ := os.ReadDir(g.target)
	if _, err := os.Stat(g.target + ".old/old"); code != exit.OK || err != nil || len(entries) != 3 {
		t.Errorf("exit code %d, %v; got %v, want the marker, model and optimizer: %s", code, err, entries, errOut)
	}
}

func TestUploads_RefuseAnArgumentInADownloadUnlessIncluded(t *testing.T) {
	dir := modelTree(t, map[string]string{
		"p/eval.py": "", "p/first/model": "", "p/first/" + destination.MarkerName: "{}",
		"refused.hcl":  gangWithAttributes("project = \"p\"\nargs = [\"first/model\"]"),
		"accepted.hcl": gangWithAttributes("project = \"p\"\nargs = [\"first/model\"]\ninclude = [\"first\"]"),
	})
	for refused, accepted := range map[string]string{
		"run -project p -- python eval.py first/model": "run -project p -include first -- python eval.py first/model",
		"submit refused.hcl":                           "submit accepted.hcl",
	} {
		if output, reached := tryUpload(t, dir, nil, refused); reached || !strings.Contains(output, "first is a download") {
			t.Errorf("%s: %s", refused, output)
		}
		if output, reached := tryUpload(t, dir, nil, accepted); !reached {
			t.Errorf("%s: %s", accepted, output)
		}
	}
}
