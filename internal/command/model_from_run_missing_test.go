package command

import (
	"fmt"
	"io/fs"
	"os"
	"strings"
	"testing"

	"github.com/gangd/gangd/internal/command/internal/exit"
	"github.com/gangd/gangd/internal/gang"
	"github.com/gangd/gangd/internal/store/checkpoint"
	"github.com/gangd/gangd/internal/store/delivery"
	"github.com/gangd/gangd/internal/store/dirtar"
)

// wantRefusal requires that a push fails with an error that contains text.
func (g tuningGang) wantRefusal(from, text string) {
	g.t.Helper()
	if code, _, errOut := g.run("model push refused -from " + from); code != exit.Refused || !strings.Contains(errOut, text) {
		g.t.Errorf("-from %s: exit code %d: %s; want an error with %q", from, code, errOut, text)
	}
}

// If an attempt fails, the checkpoint directory of a member that succeeded has one object for each distinct content.
func TestPushFromRun_KeepsFilesWithTheSameContent(t *testing.T) {
	t.Parallel()
	g := newTuningGang(t)
	g.State = gang.Failed
	files := modelFiles{"merges.txt": "same", "merges_2.txt": "same"}
	dir := modelTree(t, files)
	tree := treeOf(checkpoint.File{Path: "merges.txt", Mode: 0o644}, checkpoint.File{Path: "merges_2.txt", Mode: 0o644})
	plan := checkpoint.PartPlan{Ranks: 1, World: 2, Dirs: map[int]checkpoint.PlannedDir{0: {Tree: tree}}}
	open := func(_ int, name string) (*os.File, error) { return os.OpenInRoot(dir, name) }
	g.must(plan.PutFinal(t.Context(), g.store, checkpoint.FinalPoint(g.ID, 1), 0, open))
	g.wantSameVersion("GANG -partial", dir)
}

func TestPushFromRun_NeedsPartialForALinkThatLeadsOutside(t *testing.T) {
	t.Parallel()
	written := modelFiles{"model/weights": "w", "model/vae": "->/weights/base/vae", "whole/weights": "w", "whole/.venv": "->/tmp/venv"}
	for i := range 20 { // the output's warning names only the first few links
		written[fmt.Sprint("data/", i)] = "->/data/sample"
	}
	link := func(name string) checkpoint.File {
		return checkpoint.File{Path: name, Mode: fs.ModeSymlink, Target: "/weights/base/vae"}
	}
	for name, c := range map[string]struct {
		prefix string
		store  func(g tuningGang)
	}{
		"output": {"GANG:", func(g tuningGang) { g.write(1, 0, written) }},
		"working directory": {"GANG:", func(g tuningGang) {
			dir, err := os.OpenRoot(modelTree(g.t, written))
			g.must(err)
			baseline := dirtar.Baseline{}
			baseline.MarkOnlyNew()
			files := new(dirtar.Listing)
			defer files.Close()
			files.Add(g.t.Context(), dirtar.Source{Root: dir, Baseline: baseline})
			g.must(delivery.Upload{Ref: delivery.Ref{Gang: g.ID, Attempt: 1}, Files: files, Checkpoint: new(dirtar.Listing)}.Put(g.t.Context(), g.store))
		}},
		"runner's result": {"GANG:", func(g tuningGang) {
			dir, err := os.OpenRoot(modelTree(g.t, written))
			g.must(err)
			files := new(dirtar.Listing)
			defer files.Close()
			files.Add(g.t.Context(), dirtar.Source{Root: dir})
			archive, err := delivery.PutResult(g.t.Context(), g.store, delivery.Ref{Gang: g.ID, Attempt: 1}, files)
			g.must(err)
			g.MoreOutput = false
			g.AddKeeperOutput(gang.OutputOf(0, archive))
		}},
		"checkpoint": {"GANG:checkpoint/", func(g tuningGang) {
			g.save(treeOf(g.putFile("model/weights", "w", 1), link("model/vae"), g.putFile("whole/weights", "w", 1), link("whole/.venv")))
		}},
	} {
		t.Run(name, func(t *testing.T) {
			g := newTuningGang(t)
			c.store(g)
			g.wantRefusal(c.prefix+"model", `link "model/vae"`)
			g.wantRefusal(c.prefix+".", "use -partial")
			rest := modelTree(t, modelFiles{"weights": "w"})
			g.wantSameVersion(c.prefix+"model -partial", rest)
			if list := g.succeed("model list"); !strings.Contains(list, "partial") || strings.Contains(list, "refused") {
				t.Errorf("want only a version that is marked as partial:\n%s", list)
			}
			g.wantSameVersion(c.prefix+"whole", rest)
		})
	}
}

func TestPushFromRun_LimitsTheListingOfAllMembers(t *testing.T) {
	t.Parallel()
	g := newTuningGang(t)
	files := modelFiles{}
	for i := range 400 {
		files[strings.Repeat(strings.Repeat("d", 249)+"/", 12)+fmt.Sprint(i)] = ""
	}
	g.write(1, 0, files)
	ref := delivery.Ref{Gang: g.ID, Attempt: 1}
	manifest, err := delivery.Read(t.Context(), g.store, ref)
	g.must(err)
	for member := 1; member < 256; member++ {
		ref.Member = member
		g.Outputs = append(g.Outputs, *manifest.Output(ref))
	}
	g.wantRefusal("GANG", "too many files")
	g.save(treeOf(g.putFile("weights", "w", 1)))
	g.wantSameVersion("GANG:checkpoint", modelTree(t, modelFiles{"weights": "w"}))
}

func TestPushFromRun_PrefersTheOutputsOwnCheckpointFolder(t *testing.T) {
	t.Parallel()
	g := newTuningGang(t)
	g.write(1, 0, modelFiles{"checkpoint/weights": "->../last", "last": "output"})
	g.save(treeOf(g.putFile("weights", "saved", 1)))
	g.wantSameVersion("GANG:checkpoint", modelTree(t, modelFiles{"weights": "output"}))
	g.wantSameVersion("GANG:checkpoint.final", modelTree(t, modelFiles{"weights": "saved"}))
}
