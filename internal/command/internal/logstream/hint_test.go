package logstream

import (
	"archive/tar"
	"bytes"
	"crypto/sha256"
	"encoding/json"
	"errors"
	"fmt"
	"net/http"
	"net/http/httptest"
	"path"
	"strings"
	"testing"
	"testing/fstest"

	"github.com/gangd/gangd/gangd/client"
)

// agentWithFailure serves a failure, and an output in which member 0 has step_1/.metadata in its checkpoint directory.
// extraBytes is added to the listed size of that archive.
func agentWithFailure(t *testing.T, failure client.RankFailure, extraBytes int64) *client.Client {
	var archive bytes.Buffer
	w := tar.NewWriter(&archive)
	if err := errors.Join(w.AddFS(fstest.MapFS{"step_1/.metadata": {}}), w.Close()); err != nil {
		t.Fatal(err)
	}
	digest := fmt.Sprintf("%x", sha256.Sum256(archive.Bytes()))
	responses := map[string]any{
		"failure": failure,
		"output": client.OutputListing{Parts: []client.OutputPart{
			{Key: "part", SHA256: digest, Bytes: int64(archive.Len()) + extraBytes, Checkpoint: true},
			{File: "result.txt"},
		}},
		"checkpoint": client.CheckpointFiles{Files: []client.CheckpointFile{{Path: "step_0/model.pt"}}},
	}
	server := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		response, isJSON := responses[path.Base(r.URL.Path)]
		if isJSON && r.FormValue("key") == "" {
			_ = json.NewEncoder(w).Encode(response)
		} else {
			_, _ = w.Write(archive.Bytes())
		}
	}))
	t.Cleanup(server.Close)
	c, err := client.New(client.Config{Address: server.URL})
	if err != nil {
		t.Fatal(err)
	}
	return c
}

func TestFailureHint_NamesOnlyAFileThatAnotherMemberHas(t *testing.T) {
	const dir = "/run/gangd-rank/checkpoint/"
	missing := func(name string) string { return "cat: " + name + ": No such file or directory" }
	shell := func(name string) client.RankFailure {
		return client.RankFailure{Message: "exited with code 1 (its last line: " + missing(name) + ")"}
	}
	// torch.distributed.checkpoint raises this on every rank, and ends it with an empty line.
	distributed := client.RankFailure{Message: "exited with code 1 (its last line: [rank0]:)", Traceback: []string{
		"[rank0]: Traceback (most recent call last):",
		"[rank0]: torch.distributed.checkpoint.api.CheckpointException: CheckpointException ranks:dict_keys([1])",
		"[rank0]: AssertionError: metadata is None; global metadata read failed: [Errno 2] No such file or directory: '" + dir + "step_1/.metadata'",
	}}
	for name, c := range map[string]struct {
		failure    client.RankFailure
		members    int
		extraBytes int64
		want       string
	}{
		"a traceback":               {distributed, 2, 0, "step_1/.metadata is on another node"},
		"a stored checkpoint":       {shell(dir + "step_0/model.pt"), 2, 0, "step_0/model.pt is on another node"},
		"a directory, without root": {shell("/data/.gangd-checkpoints/train.rank-1/checkpoint/step_0"), 2, 0, "step_0 is on another node"},
		"too much to search":        {distributed, 2, maxSearchBytes, "step_1/.metadata may be on another node"},
		"one node":                  {distributed, 1, 0, ""},
		"a file that no node has":   {shell(dir + "step_1/.meta"), 2, 0, ""},
		"a file of the output":      {shell(dir + "result.txt"), 2, 0, ""},
		"another directory":         {shell("/data/checkpoint/step_1/.metadata"), 2, 0, ""},
		"another error":             {client.RankFailure{Message: dir + "step_1/.metadata: Permission denied"}, 2, 0, ""},
		"an earlier, handled error": {client.RankFailure{Traceback: []string{missing(dir + "step_1/.metadata"), "bad rate"}}, 2, 0, ""},
	} {
		g := client.Gang{ID: "train", State: client.Failed, Attempt: 1, Attempts: []client.Attempt{{N: 1, Members: make([]client.AttemptMember, c.members)}}}
		if err := json.Unmarshal([]byte(`{"checkpoint": {}}`), &g.Spec); err != nil {
			t.Fatal(err)
		}
		hint := FailureHint(t.Context(), agentWithFailure(t, c.failure, c.extraBytes), g)
		if got, _, _ := strings.Cut(hint, ":"); got != c.want {
			t.Errorf("%s: got %q, want %q", name, hint, c.want)
		}
	}
}
