package command

import (
	"context"
	"fmt"
	"io/fs"
	"math/rand/v2"
	"net/http/httptest"
	"os"
	"path/filepath"
	"strings"
	"sync"
	"testing"

	"github.com/hashicorp/go-hclog"
	"github.com/prometheus/client_golang/prometheus"

	"github.com/gangd/gangd/internal/api"
	"github.com/gangd/gangd/internal/command/internal/commandtest"
	"github.com/gangd/gangd/internal/command/internal/exit"
	"github.com/gangd/gangd/internal/fleet/registry"
	"github.com/gangd/gangd/internal/fleet/weights"
	"github.com/gangd/gangd/internal/gang"
	"github.com/gangd/gangd/internal/gang/ganginfo"
	"github.com/gangd/gangd/internal/store/blob"
	"github.com/gangd/gangd/internal/store/checkpoint"
	"github.com/gangd/gangd/internal/store/delivery"
	"github.com/gangd/gangd/internal/store/dirtar"
)

// tuningGang is a gang that has succeeded, behind the real API, registry and blob store.
type tuningGang struct{ *savingGang }

// modelFiles is the argument of modelTree.
type modelFiles = map[string]string

func newTuningGang(t *testing.T) tuningGang {
	scheduler := &fakeScheduler{gangs: []ganginfo.Status{runningGang()}}
	g := &savingGang{Status: &scheduler.gangs[0], t: t, storeDir: t.TempDir(), target: filepath.Join(t.TempDir(), "out")}
	g.State = gang.Succeeded
	g.Attempt = 1
	g.MoreOutput = true
	g.Saved = nil
	g.Spec = &gang.Spec{Source: &gang.Source{Commit: strings.Repeat("c0ffee12", 5), Modified: true}}
	var err error
	g.store, err = blob.Open(t.Context(), "file://"+g.storeDir)
	g.must(err)
	t.Cleanup(func() { g.store.Close() })
	models := registry.New(registry.Config{
		Blobs: g.store, Cluster: modelCluster{}, Log: hclog.NewNullLogger(),
		Load: func(context.Context, string) (map[string][]byte, error) { return nil, nil },
	})
	var leading sync.WaitGroup
	leading.Go(func() { models.Lead(t.Context(), modelCluster{}) })
	t.Cleanup(leading.Wait)
	server, err := api.New(api.Options{
		Scheduler: scheduler, Models: models, Registry: prometheus.NewRegistry(), Log: hclog.NewNullLogger(),
		Blobs: joinedPieces{g.store}, Downloads: joinedPieces{g.store}, Outputs: delivery.Reader{Store: g.store}, Checkpoints: checkpoint.Reader{Store: g.store},
	})
	g.must(err)
	listener := httptest.NewServer(server.Handler())
	t.Cleanup(listener.Close)
	g.address = listener.URL
	return tuningGang{g}
}

// write uploads the output of a member in an attempt.
func (g tuningGang) write(attempt, member int, written modelFiles) {
	dir, err := os.OpenRoot(modelTree(g.t, written))
	g.must(err)
	files := new(dirtar.Listing)
	defer files.Close()
	files.Add(g.t.Context(), dirtar.Source{Root: dir})
	g.must(dir.RemoveAll(unreadable))
	ref := delivery.Ref{Gang: g.ID, Attempt: attempt, Member: member}
	g.must(delivery.Upload{Ref: ref, Files: files, Checkpoint: new(dirtar.Listing)}.Put(g.t.Context(), g.store))
}

// run runs a command line, in which GANG stands for the gang's ID.
func (g tuningGang) run(line string) (code int, out, errOut string) {
	return runCLI(g.t.Context(), session{address: g.address, args: strings.Fields(strings.ReplaceAll(line, "GANG", string(g.ID)))})
}

// succeed is like run, and requires success.
func (g tuningGang) succeed(line string) (out string) {
	g.t.Helper()
	code, out, errOut := g.run(line)
	if code != exit.OK {
		g.t.Fatalf("%s: exit code %d: %s", line, code, errOut)
	}
	return out
}

// wantSameVersion pushes from the gang, and then the local directory that should have the same files.
func (g tuningGang) wantSameVersion(from, dir string) {
	g.t.Helper()
	got := g.succeed("model push clip -from " + from)
	if want := g.succeed("model push clip " + dir); got != want {
		g.t.Errorf("-from %s gave %s, but the directory gave %s", from, got, want)
	}
}

func randomText(seed byte, size int) string {
	data := make([]byte, size)
	_, _ = rand.NewChaCha8([32]byte{seed}).Read(data)
	return string(data)
}

func TestPushFromRun_EqualsDownloadAndPush(t *testing.T) {
	t.Parallel()
	g := newTuningGang(t)
	g.Attempt = 2
	large := randomText(1, 2*weights.PieceBytes+5)
	g.write(2, 0, modelFiles{
		"model/weights": large, "model/config": "one", "model/empty": "", "model/best": "->config", "log": "second attempt",
		"model/.git/HEAD": "skipped", "model/.gangd-download": "skipped", "model/a.gangd-partial/b": "skipped", "clash": "a file",
	})
	g.write(2, 1, modelFiles{"model/weights": large, "model/config": "two", "model/best": "->config", "model/shard-1": "s", "clash/inner": "a folder"})
	g.write(1, 0, modelFiles{"model/config": "one", "model/early": "e", "log": "first attempt"})
	g.succeed("download GANG " + g.target)
	for _, name := range []string{"model/config.member-1", "log.attempt-1", "clash.member-1/inner"} {
		_, err := os.Stat(filepath.Join(g.target, name))
		g.must(err)
	}
	g.wantSameVersion("GANG", g.target)
	g.wantSameVersion("GANG:./model/", g.target+"/model")
	g.wantSameVersion("GANG:model/best.member-1", modelTree(t, modelFiles{"best.member-1": "two"}))
}

func TestPushFromRun_FollowsLinksWithinTheOutput(t *testing.T) {
	t.Parallel()
	g := newTuningGang(t)
	g.write(1, 0, modelFiles{"latest": "->step-2", "step-2/vae": "->../shared", "step-2/weights": "w", "shared/config": "c"})
	g.wantSameVersion("GANG:latest", modelTree(t, modelFiles{"weights": "w", "vae/config": "c"}))
}

func TestPushFromRun_Checkpoint(t *testing.T) {
	t.Parallel()
	g := newTuningGang(t)
	g.State = gang.Running
	weightsFile := g.putFile("model/weights", randomText(2, weights.PieceBytes+1), 1)
	weightsFile.Inode = 1
	hardLink := weightsFile
	hardLink.Path = "model/tied"
	g.save(treeOf(weightsFile, hardLink, g.putFile("model/empty", "", 1), g.putFile("optimizer", "o", 1),
		checkpoint.File{Path: "model/best", Mode: fs.ModeSymlink, Target: "weights"}))
	g.succeed("download -checkpoint GANG " + g.target)
	g.wantSameVersion("GANG:checkpoint", g.target)
	g.wantSameVersion("GANG:checkpoint/model", g.target+"/model")

	newer := g.nextManifest()
	newer.At++
	shard, err := checkpoint.PutTree(t.Context(), g.store, newer.Point(), 0, treeOf(g.putFile("weights", "newer", 2)))
	g.must(err)
	newer.Shards = append(newer.Shards, shard)
	g.commit(newer)
	newest := modelTree(t, modelFiles{"weights": "newer"})
	g.wantSameVersion("GANG:checkpoint", newest)

	g.State = gang.Succeeded // without output, the checkpoint is the result
	g.wantSameVersion("GANG", newest)
}

func TestPushFromRun_RefusesDamagedFiles(t *testing.T) {
	t.Parallel()
	for _, from := range []string{"GANG", "GANG:checkpoint"} {
		g := newTuningGang(t)
		content := randomText(3, 3*weights.PieceBytes)
		g.write(1, 0, modelFiles{"weights": content})
		g.save(treeOf(g.putFile("weights", content, 1)))
		g.must(filepath.Walk(g.storeDir, func(name string, info fs.FileInfo, err error) error {
			if err != nil || info.Size() < weights.PieceBytes {
				return err
			}
			data, err := os.ReadFile(name)
			g.must(err)
			data[weights.PieceBytes/2]++
			g.must(os.Remove(name))
			return os.WriteFile(name, data, 0o644)
		}))
		code, _, errOut := g.run("model push clip -from " + from)
		if list := g.succeed("model list"); code == exit.OK || !strings.Contains(errOut, "damaged") || list != "No models\n" {
			t.Errorf("-from %s: exit code %d: %s%s", from, code, errOut, list)
		}
	}
}

func TestPushFromRun_RepairsATruncatedPiece(t *testing.T) {
	t.Parallel()
	g := newTuningGang(t)
	g.write(1, 0, modelFiles{"weights": "whole"})
	g.succeed("model push clip -from GANG")
	piece := filepath.Join(g.storeDir, weights.PieceKey(weights.Sum([]byte("whole"))))
	g.must(os.Remove(piece))
	g.must(os.WriteFile(piece, []byte("who"), 0o644))
	if code, _, errOut := g.run("model push other -from GANG"); code == exit.OK || !strings.Contains(errOut, "-repair") {
		t.Errorf("a push that needs the piece has exit code %d: %s", code, errOut)
	}
	g.succeed("model push clip -from GANG -repair")
	if got, _ := os.ReadFile(piece); string(got) != "whole" {
		t.Errorf("the repaired piece is %q", got)
	}
}

func TestPushFromRun_Messages(t *testing.T) {
	t.Parallel()
	g := newTuningGang(t)
	var all strings.Builder
	record := func(situation string, lines ...string) {
		fmt.Fprintf(&all, "# %s\n", situation)
		for _, line := range lines {
			code, out, errOut := g.run("model " + line)
			all.WriteString(transcript(session{address: g.address, args: strings.Fields("model " + line)}, code, out, errOut))
		}
	}
	record("wrong arguments", "push clip dir -from GANG", "push clip dir -partial", "push clip -from GANG -revision main", "push clip -from :model",
		"push clip -from absent", "push clip -from GANG:../model", "push clip -from GANG:/model")
	record("no files", "push clip -from GANG", "push clip -from GANG:checkpoint")
	g.write(1, 0, modelFiles{
		"final/weights": "w", "final/vae/config": "{}", "leaky/.env": "HF_TOKEN=1", "loop/again": "->.", "broken/link": "->absent",
		"lfs/weights": "version https://git-lfs.github.com/spec/v1\n", "models--org--wan/snapshots/c1/weights": "w",
	})
	record("succeeded", "push clip -from GANG:model", "push clip -from GANG:final/unet/config", "push clip -from GANG:final/weights/a",
		"push clip -from GANG:loop", "push clip -from GANG:broken", "push clip -from GANG:lfs", "push clip -from GANG:models--org--wan",
		"push clip -from GANG:leaky", "push clip -from GANG:leaky -include other", "push leaky -from GANG:leaky -include ./.env",
		"push clip -from GANG:final", "push clip -from GANG:final")
	g.write(1, 1, modelFiles{unreadable: "lost", "final/shard": "s"})
	record("a file was not stored", "push clip -from GANG:final")
	g.State = gang.Failed
	g.saveStep()
	record("failed", "push clip -from GANG:final", "push clip -from GANG:final -partial", "push clip -from GANG:checkpoint/absent")
	g.State = gang.Running
	record("running", "push clip -from GANG", "push clip -from GANG:checkpoint/model")
	commandtest.CompareGolden(t, "model_from_run", all.String())

	for _, line := range []string{"model list", "model status clip"} {
		if out, want := g.succeed(line), string(g.ID)+":final (commit c0ffee1, modified)"; !strings.Contains(out, want) {
			t.Errorf("%s lacks %q:\n%s", line, want, out)
		}
	}
}
