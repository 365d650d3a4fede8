package hooks

import (
	"archive/tar"
	"bytes"
	"errors"
	"maps"
	"os"
	"path/filepath"
	"syscall"
	"testing"
	"testing/fstest"

	"github.com/gangd/gangd/internal/gang"
	"github.com/gangd/gangd/internal/node/link/linkpb"
	"github.com/gangd/gangd/internal/store/blob"
	"github.com/gangd/gangd/plugins/driver/keeper/machine"
)

// dependentRun returns a run whose inputs are a file, an array of files, and a directory that two members wrote. It
// also returns the path of the last member's archive.
func dependentRun(t *testing.T) (*linkpb.Run, string) {
	dir := t.TempDir()
	store, err := blob.Open(t.Context(), "file://"+dir)
	if err != nil {
		t.Fatal(err)
	}
	defer store.Close()
	put := func(content []byte, extension string) *gang.Artifact {
		a, err := store.PutContent(t.Context(), gang.ResultPrefix("a"), bytes.NewReader(content), extension, "text/plain")
		if err != nil {
			t.Fatal(err)
		}
		return &a
	}
	file := gang.Record{Artifact: put([]byte("video"), ".mp4")}
	directory := gang.Record{ID: "a"}
	var last *gang.Artifact
	for member, content := range []string{"first", "second"} {
		var packed bytes.Buffer
		w := tar.NewWriter(&packed)
		err := errors.Join(w.AddFS(fstest.MapFS{"sub/shard": {Data: []byte(content)}}), w.Close())
		last = put(packed.Bytes(), ".tar")
		directory.AddOutput(gang.Output{Member: member, SHA256: last.SHA256, Bytes: last.Bytes})
		if err != nil {
			t.Fatal(err)
		}
	}
	return &linkpb.Run{Gang: "b", Attempt: 1, BlobUrl: "file://" + dir, Pipeline: gang.Encode(gang.PipelineRun{
		Array: &gang.ArrayElement{Index: 4},
		Inputs: map[string][]gang.InputPart{
			"one": file.InputParts(false, ""), "many": file.InputParts(false, "7"), "model": directory.InputParts(false, ""), "none": nil,
		},
	})}, filepath.Join(dir, last.Key)
}

func TestInputs_IncludeOutputsOfDependencies(t *testing.T) {
	run, _ := dependentRun(t)
	l := newTestLane(t)
	order := l.order(t, machine.Dispatch{Run: run})
	env := order.Env
	dir := env["GANGD_INPUT_DIR"]
	for name, want := range map[string]string{"one": "video", "many/7": "video", "model/sub/shard": "first", "model/sub/shard.member-1": "second"} {
		if got, err := os.ReadFile(filepath.Join(dir, name)); string(got) != want {
			t.Fatalf("%s has %q, %v", name, got, err)
		}
		if info, _ := os.Stat(filepath.Join(dir, name)); l.user != nil && int(info.Sys().(*syscall.Stat_t).Uid) != l.user.UID {
			t.Errorf("%s does not belong to the runner", name)
		}
	}
	if entries, err := os.ReadDir(filepath.Join(dir, "none")); err != nil || len(entries) > 0 {
		t.Errorf("an input without parts has %v, %v; want an empty directory", entries, err)
	}
	if got := order.Inputs["model"]; got != filepath.Join(dir, "model") || env["GANGD_ARRAY_INDEX"] != "4" {
		t.Errorf("the order has the input %q and the environment %v", got, env)
	}

	maps.Copy(env, l.order(t, machine.Dispatch{Run: &linkpb.Run{}}).Env)
	if _, err := os.Stat(dir); !errors.Is(err, os.ErrNotExist) || env["GANGD_ARRAY_INDEX"] != "" {
		t.Errorf("the previous gang's inputs remain for the next gang: env %v, stat error %v", env, err)
	}
}

func TestInputs_LostOutputIsBadInput(t *testing.T) {
	for name, corrupt := range map[string]func(string) error{
		"missing":   os.Remove,
		"truncated": func(path string) error { return os.Truncate(path, 512) },
		"replaced":  func(path string) error { return os.WriteFile(path, bytes.Repeat([]byte("x"), 2560), 0o600) },
	} {
		run, archive := dependentRun(t)
		if err := corrupt(archive); err != nil {
			t.Fatal(err)
		}
		if _, err := newTestLane(t).PrepareRun(t.Context(), machine.Dispatch{Run: run}); !errors.Is(err, machine.ErrInput) {
			t.Errorf("%s: got %v, want ErrInput", name, err)
		}
	}
}
