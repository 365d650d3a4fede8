package command

import (
	"bytes"
	"fmt"
	"io"
	"io/fs"
	"maps"
	"mime"
	"net/http"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"github.com/gangd/gangd/internal/command/internal/destination"
	"github.com/gangd/gangd/internal/gang"
	"github.com/gangd/gangd/internal/store/checkpoint"
)

// consoleDownload returns the name and content of the file that the console's download saves.
func (g tuningGang) consoleDownload(query string) (name string, content []byte, err error) {
	response, err := http.Post(g.address+"/v1/console/gangs/"+string(g.ID)+"/download"+query, "", nil)
	g.must(err)
	defer response.Body.Close()
	content, err = io.ReadAll(response.Body)
	if response.StatusCode != http.StatusOK {
		return "", nil, fmt.Errorf("%s: %s", response.Status, content)
	}
	_, disposition, _ := mime.ParseMediaType(response.Header.Get("Content-Disposition"))
	return disposition["filename"], content, err
}

// describeTree returns the type, permissions and content of each entry of a directory.
func describeTree(t *testing.T, root string) map[string]string {
	entries := make(map[string]string)
	dir := os.DirFS(root)
	noError(t, fs.WalkDir(dir, ".", func(name string, entry fs.DirEntry, err error) error {
		if err != nil || name == destination.MarkerName {
			return err
		}
		info, err := entry.Info()
		target, _ := fs.ReadLink(dir, name)
		entries[name] = fmt.Sprint(entry.Type(), target)
		if entry.Type().IsRegular() {
			content, _ := fs.ReadFile(dir, name)
			entries[name] = fmt.Sprint(info.Mode(), string(content))
		}
		return err
	}))
	return entries
}

// wantSameAsCommand unpacks the console's download with tar, and compares it with that of "gangd download".
func (g tuningGang) wantSameAsCommand(options, query, suffix string, wantPaths ...string) {
	g.t.Helper()
	target := filepath.Join(g.t.TempDir(), "out")
	g.succeed("download " + options + " GANG " + target)
	want := describeTree(g.t, target)
	name, archive, err := g.consoleDownload(query)
	g.must(err)
	if name != string(g.ID)+suffix+".tar" {
		g.t.Errorf("the file is named %q, want the suffix %s.tar", name, suffix)
	}
	unpack := exec.Command("tar", "--extract", "--no-same-permissions")
	unpack.Dir = g.t.TempDir()
	unpack.Stdin = bytes.NewReader(archive)
	if out, err := unpack.CombinedOutput(); err != nil {
		g.t.Fatalf("tar: %v: %s", err, out)
	}
	got := describeTree(g.t, filepath.Join(unpack.Dir, string(g.ID)+suffix))
	if !maps.Equal(got, want) {
		g.t.Errorf("download %s: the console gave %.60q\nthe command gave %.60q", options, got, want)
	}
	if missing := slices.DeleteFunc(wantPaths, func(name string) bool { return got[name] != "" }); len(missing) > 0 {
		g.t.Errorf("download %s lacks %q", options, missing)
	}
}

func TestConsoleDownload_HasTheFilesOfTheCommand(t *testing.T) {
	t.Parallel()
	g := newTuningGang(t)
	g.Attempt = 2
	const severalPieces = 9 << 20
	shard := randomText(1, severalPieces)
	g.write(2, 0, modelFiles{
		"shard": shard + "0", "same": shard, "config": "one", "empty": "", "best": "->config", "log": "second attempt", "clash": "a file",
		strings.Repeat("größe/", 40) + "x": "a long path",
	})
	g.write(2, 1, modelFiles{"shard": shard + "1", "same": shard, "config": "two", "empty": "", "best": "->config", "clash/inner": "a folder", "zz": "last"})
	g.write(1, 0, modelFiles{"config": "one", "best": "->config", "early": "e", "log": "first attempt"})
	g.wantSameAsCommand("", "", "", "shard.member-1", "best.member-1", "log.attempt-1", "clash.member-1/inner", "early", "zz")
	g.wantSameAsCommand("-attempt 1", "?attempt=1", ".attempt-1.partial", "early")

	for _, state := range []gang.State{gang.Failed, gang.Cancelled} {
		g.State = state
		g.wantSameAsCommand("-partial", "", ".partial", "config.member-1")
	}
	g.State = gang.Running
	g.wantSameAsCommand("-attempt 1", "?attempt=1", ".attempt-1.partial", "early")
	if _, _, err := g.consoleDownload(""); err == nil || !strings.Contains(err.Error(), "no output yet") {
		t.Errorf("the download of a running gang: %v, want a refusal", err)
	}
}

func TestConsoleDownload_HasTheCheckpointOfTheCommand(t *testing.T) {
	t.Parallel()
	g := newTuningGang(t)
	g.State = gang.Running
	if _, _, err := g.consoleDownload("?files=checkpoint"); err == nil || !strings.Contains(err.Error(), "the gang has none") {
		t.Errorf("the download of a missing checkpoint: %v, want a refusal", err)
	}
	script := g.putFile("step-5/run.sh", "#!/bin/sh", 1)
	script.Mode = 0o755
	g.save(
		treeOf(g.putFile("step-5/model", "weights", 1), script, checkpoint.File{Path: "latest", Mode: fs.ModeSymlink, Target: "./step-5"},
			checkpoint.File{Path: "data", Mode: fs.ModeSymlink, Target: "/data"}, checkpoint.File{Path: "unused", Mode: fs.ModeDir | 0o755}),
		treeOf(g.putFile("step-5/optimizer", "moments", 1), g.putFile("step-5/done", "", 1)))
	g.wantSameAsCommand("-checkpoint", "?files=checkpoint", ".checkpoint", "step-5/optimizer", "step-5/done", "latest", "unused")
}

func TestConsoleDownload_FailsOnDamagedFiles(t *testing.T) {
	t.Parallel()
	for name, before := range map[string]string{"before the response starts": "small", "after that": randomText(2, 2<<20)} {
		t.Run(name, func(t *testing.T) {
			g := newTuningGang(t)
			g.write(1, 0, modelFiles{"before": before})
			g.write(1, 1, modelFiles{"weights": "the right content"})
			objects, err := filepath.Glob(filepath.Join(g.storeDir, gang.ResultPrefix(g.ID), "*.*"))
			g.must(err)
			for _, object := range objects {
				content, err := os.ReadFile(object)
				g.must(err)
				g.must(os.WriteFile(object, bytes.ReplaceAll(content, []byte("the right"), []byte("the wrong")), 0o644))
			}
			if _, content, err := g.consoleDownload(""); err == nil {
				t.Errorf("the download of %d bytes succeeded", len(content))
			}
		})
	}
}

func TestConsoleDownload_NamesAnIncompleteResultPartial(t *testing.T) {
	t.Parallel()
	g := newTuningGang(t)
	g.write(1, 0, modelFiles{"log": "stored", unreadable: "lost"})
	name, _, err := g.consoleDownload("")
	if want := string(g.ID) + ".partial.tar"; err != nil || name != want {
		t.Errorf("got %q, %v; want %s", name, err, want)
	}
}
