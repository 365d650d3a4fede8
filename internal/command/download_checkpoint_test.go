package command

import (
	"context"
	"fmt"
	"io/fs"
	"maps"
	"net/http"
	"net/http/httptest"
	"os"
	"path/filepath"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/hashicorp/go-hclog"
	"github.com/prometheus/client_golang/prometheus"

	"github.com/gangd/gangd/internal/api"
	"github.com/gangd/gangd/internal/command/internal/commandtest"
	"github.com/gangd/gangd/internal/command/internal/destination"
	"github.com/gangd/gangd/internal/command/internal/exit"
	"github.com/gangd/gangd/internal/gang"
	"github.com/gangd/gangd/internal/gang/ganginfo"
	"github.com/gangd/gangd/internal/store/blob"
	"github.com/gangd/gangd/internal/store/checkpoint"
	"github.com/gangd/gangd/internal/store/delivery"
)

// savingGang is a running gang behind the real API and a real blob store.
type savingGang struct {
	*ganginfo.Status
	t                         *testing.T
	store                     *blob.Store
	storeDir, address, target string
	// mu serializes requests, and guards the record and onContent.
	mu sync.Mutex
	// onContent runs before each request for a file.
	onContent func(key string)
}

func newSavingGang(t *testing.T) *savingGang {
	w := &fakeScheduler{gangs: []ganginfo.Status{runningGang()}}
	g := &savingGang{Status: &w.gangs[0], t: t, storeDir: t.TempDir(), target: filepath.Join(t.TempDir(), "out")}
	var err error
	g.store, err = blob.Open(t.Context(), "file://"+g.storeDir)
	g.must(err)
	t.Cleanup(func() { g.store.Close() })
	s, err := api.New(api.Options{
		Scheduler: w, Registry: prometheus.NewRegistry(), Log: hclog.NewNullLogger(),
		Blobs: joinedPieces{g.store}, Outputs: delivery.Reader{Store: g.store},
		Checkpoints: checkpoint.Reader{Store: g.store, SharedDir: func(context.Context, string) string { return "/nfs" }},
	})
	g.must(err)
	server := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		g.mu.Lock()
		defer g.mu.Unlock()
		if key := r.URL.Query().Get("key"); key != "" && g.onContent != nil {
			g.onContent(key)
		}
		s.Handler().ServeHTTP(w, r)
	}))
	t.Cleanup(server.Close)
	g.address = server.URL
	return g
}

func (g *savingGang) must(err error) {
	g.t.Helper()
	if err != nil {
		g.t.Fatal(err)
	}
}

func (g *savingGang) putFile(name, text string, seen int64) checkpoint.File {
	pool, err := checkpoint.OpenPool(g.t.Context(), g.store, g.nextManifest().Point())
	g.must(err)
	content, err := pool.Put(g.t.Context(), strings.NewReader(text))
	g.must(err)
	return checkpoint.File{Path: name, Content: content, Mode: 0o644, Seen: seen}
}

func (g *savingGang) nextManifest() checkpoint.Manifest {
	m := checkpoint.Manifest{Gang: g.ID, Saved: gang.Saved{Attempt: 1, Step: 1, At: commandtest.MillisAfter(0)}}
	if s := g.NewestCheckpoint(); s != nil {
		m.Step += s.Step
	}
	return m
}

// commit makes m the gang's checkpoint, and deletes all earlier ones.
func (g *savingGang) commit(m checkpoint.Manifest) {
	g.must(checkpoint.Commit(g.t.Context(), g.store, m))
	g.must(checkpoint.Prune(g.t.Context(), g.store, m.Point()))
	g.Saved = []gang.Saved{m.Saved}
}

func (g *savingGang) save(trees ...checkpoint.Tree) {
	m := g.nextManifest()
	for rank, tree := range trees {
		shard, err := checkpoint.PutTree(g.t.Context(), g.store, m.Point(), rank, tree)
		g.must(err)
		m.Shards = append(m.Shards, shard)
	}
	g.commit(m)
}

// saveShards saves one file for each rank. With a name, it uses the format of release 6e0c557. With an empty name, it
// saves as a runner does.
func (g *savingGang) saveShards(name string, texts ...string) {
	m := g.nextManifest()
	for rank, text := range texts {
		shard, err := checkpoint.Put(g.t.Context(), g.store, m.Point(), rank, strings.NewReader(text))
		g.must(err)
		shard.Name = name
		m.Shards = append(m.Shards, shard)
	}
	g.commit(m)
}

func (g *savingGang) saveStep() {
	step := g.nextManifest().Step
	g.save(treeOf(g.putFile("model", fmt.Sprint("model ", step), 1)), treeOf(g.putFile("optimizer", fmt.Sprint("optimizer ", step), 1)))
}

func treeOf(files ...checkpoint.File) checkpoint.Tree { return checkpoint.Tree{Files: files} }

func (g *savingGang) download() (code int, errOut string) {
	code, _, errOut = runCLI(g.t.Context(), session{address: g.address, args: []string{"download", "-checkpoint", string(g.ID), g.target}})
	return code, errOut
}

// wantFiles downloads the checkpoint, and compares the contents of all files and the targets of all links with want.
func (g *savingGang) wantFiles(want map[string]string) (errOut string) {
	g.t.Helper()
	code, errOut := g.download()
	if code != exit.OK {
		g.t.Fatalf("exit code %d: %s", code, errOut)
	}
	got := make(map[string]string)
	dir := os.DirFS(g.target)
	g.must(fs.WalkDir(dir, ".", func(name string, _ fs.DirEntry, err error) error {
		if target, err := fs.ReadLink(dir, name); err == nil {
			got[name] = "-> " + target
		} else if text, err := fs.ReadFile(dir, name); err == nil && name != destination.MarkerName {
			got[name] = string(text)
		}
		return err
	}))
	if left, _ := filepath.Glob(g.target + "?*"); !maps.Equal(got, want) || len(left) > 0 {
		g.t.Errorf("got %q, want %q; left behind: %q", got, want, left)
	}
	return errOut
}

func (g *savingGang) wantError(text string) {
	g.t.Helper()
	code, errOut := g.download()
	if _, err := os.Lstat(g.target); code != exit.Refused || !strings.Contains(errOut, text) || err == nil {
		g.t.Errorf("exit code %d, target: %v; want an error with %q, got: %s", code, err, text, errOut)
	}
}

func (g *savingGang) stat(name string) fs.FileInfo {
	info, err := os.Lstat(filepath.Join(g.target, name))
	g.must(err)
	return info
}

func TestDownloadCheckpoint_Layouts(t *testing.T) {
	for name, test := range map[string]func(*savingGang){
		"merged": func(g *savingGang) {
			first := treeOf(g.putFile("last", "new", 2), g.putFile("old/0", "a", 1), g.putFile("best", "file", 2))
			second := treeOf(g.putFile("last", "stale", 1), g.putFile("new/1", "b", 2), g.putFile("best/x", "c", 1))
			first.Merged = true
			second.Merged = true
			second.Removed = checkpoint.Removals{"old": 1}
			g.save(first, second)
			g.wantFiles(map[string]string{"last": "new", "new/1": "b", "best": "file"})
		},
		"distinct names": func(g *savingGang) {
			dir := checkpoint.File{Path: "s", Mode: fs.ModeDir | 0o755}
			g.save(treeOf(dir, g.putFile("s/0", "a", 1)), treeOf(dir, g.putFile("s/1", "", 1)), treeOf())
			g.wantFiles(map[string]string{"s/0": "a", "s/1": ""})
		},
		"same name": func(g *savingGang) {
			g.save(treeOf(g.putFile("state", "a", 1), g.putFile("model", "m", 1)), treeOf(g.putFile("state", "b", 1)))
			g.wantFiles(map[string]string{"rank-0/state": "a", "rank-0/model": "m", "rank-1/state": "b"})
		},
		"file and directory of one name": func(g *savingGang) {
			g.save(treeOf(g.putFile("s", "a", 1)), treeOf(g.putFile("s/x", "b", 1)))
			g.wantFiles(map[string]string{"rank-0/s": "a", "rank-1/s/x": "b"})
		},
		"one file per rank, from release 6e0c557": func(g *savingGang) {
			g.saveShards("state.pt", "a", "b")
			g.wantFiles(map[string]string{"rank-0/state.pt": "a", "rank-1/state.pt": "b"})
		},
		"links file from release 2957c51d": func(g *savingGang) {
			g.saveShards(".gangd-links.json", `{"sub/latest": "../step-1/", "data": "/data"}`)
			if warning := g.wantFiles(map[string]string{"sub/latest": "-> ../step-1"}); !strings.Contains(warning, `"/data"`) {
				g.t.Errorf("no warning mentions the omitted link: %q", warning)
			}
		},
	} {
		t.Run(name, func(t *testing.T) { test(newSavingGang(t)) })
	}
}

// The expected files are those that e2e/compat/record/state.py writes.
func TestDownloadCheckpoint_InheritedFromRelease(t *testing.T) {
	inherit := func(release string, id gang.ID, step int) *savingGang {
		g := newSavingGang(t)
		g.must(os.CopyFS(filepath.Join(g.storeDir, "checkpoints"), os.DirFS("../../e2e/compat/testdata/"+release+"/blob/checkpoints")))
		g.State = gang.Queued
		g.Held = true
		g.Inherit(&gang.Record{ID: id, Saved: []gang.Saved{{Attempt: 1, Step: step}}})
		return g
	}
	inherit("6e0c557", "running-d1tk5cif", 18).wantError("runner protocol")
	inherit("2957c51d", "retained-9l73j91u", 1).wantFiles(map[string]string{"model/layer.bin": "saved by retained-9l73j91u\n", "optimizer.bin": "momentum\n"})
	for _, id := range []gang.ID{"retained-merged-4i2q1f2c", "retained-auto-d7mv5rgp"} {
		g := inherit("3bb55ab6", id, 2)
		text := fmt.Sprintf("saved by %s\n", id)
		g.wantFiles(map[string]string{
			"model/layer.bin": text, "model/tied.bin": text, "latest": "-> model/layer.bin",
			"optimizer_0.bin": "save 2 of rank 0\n", "optimizer_1.bin": "save 2 of rank 1\n",
		})
		layer := g.stat("model/layer.bin")
		if layer.Mode() != 0o750 || !layer.ModTime().Equal(time.Unix(1700000000, 0)) || !os.SameFile(layer, g.stat("model/tied.bin")) || !g.stat("empty").IsDir() {
			t.Errorf("%s: layer.bin is %s, or its hard link is lost", id, fs.FormatFileInfo(layer))
		}
	}
}

func TestDownloadCheckpoint_Refusals(t *testing.T) {
	for text, prepare := range map[string]func(*savingGang){
		"the gang has none": func(*savingGang) {},
		"it has expired": func(g *savingGang) {
			g.saveStep()
			g.State = gang.Cancelled
			g.RetainedUntil = 1
		},
		"/nfs/sea-k3v9qd2m/checkpoint": func(g *savingGang) { g.save(checkpoint.Tree{External: true, Merged: true}) },
		"expired (retain)":             func(g *savingGang) { g.Final = &gang.FinalCheckpoint{Attempt: 1, Until: 1} },
		"invalid path":                 func(g *savingGang) { g.saveShards("../state", "a") },
		"no such object": func(g *savingGang) {
			g.saveStep()
			g.onContent = func(key string) { os.Remove(filepath.Join(g.storeDir, key)) }
		},
		"checksum mismatch": func(g *savingGang) {
			g.saveStep()
			g.onContent = func(key string) { _ = os.WriteFile(filepath.Join(g.storeDir, key), []byte("model 0"), 0o644) }
		},
	} {
		t.Run(text, func(t *testing.T) {
			g := newSavingGang(t)
			prepare(g)
			g.wantError(text)
		})
	}
}

func TestDownloadCheckpoint_PrunedBetweenTwoFiles(t *testing.T) {
	g := newSavingGang(t)
	requests := 0
	g.saveStep()
	g.onContent = func(string) {
		requests++
		if requests == 2 {
			g.saveStep()
		}
	}
	g.wantFiles(map[string]string{"model": "model 2", "optimizer": "optimizer 2"})
}

func TestDownloadCheckpoint_SucceedsOnceTheGangStopsSaving(t *testing.T) {
	g := newSavingGang(t)
	g.saveStep()
	g.onContent = func(string) { g.saveStep() }
	g.wantError("pause it")

	g.mu.Lock()
	g.onContent = nil
	g.State = gang.Cancelled
	step := g.NewestCheckpoint().Step
	g.mu.Unlock()
	g.wantFiles(map[string]string{"model": fmt.Sprint("model ", step), "optimizer": fmt.Sprint("optimizer ", step)})
}

func TestDownloadCheckpoint_DoesNotWarnAboutAnAssumedSave(t *testing.T) {
	g := newSavingGang(t)
	g.saveStep()
	g.NewestCheckpoint().Evidence = gang.Assumed
	if code, errOut := g.download(); code != exit.OK || strings.Contains(errOut, "Warning") {
		t.Errorf("exit code %d: %s", code, errOut)
	}
}

func TestDownload_NamesTheFinalCheckpointOfAGangWithoutOutput(t *testing.T) {
	for wantText, final := range map[string]*gang.FinalCheckpoint{
		"succeeded without output":                  nil,
		"gangd download -checkpoint sea-k3v9qd2m /": {Attempt: 1},
		"final checkpoint expired":                  {Attempt: 1, Until: 1},
		"below the template's checkpoint_dir":       {Attempt: 1, Shared: true},
	} {
		g := newSavingGang(t)
		g.State = gang.Succeeded
		g.Final = final
		code, _, errOut := runCLI(t.Context(), session{address: g.address, args: []string{"download", string(g.ID), g.target}})
		if code != exit.Refused || !strings.Contains(errOut, wantText) {
			t.Errorf("exit code %d; want an error with %q, got: %s", code, wantText, errOut)
		}
	}
}
