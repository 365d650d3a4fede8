package e2e

import (
	"bytes"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/gangd/gangd/gangd/client"
)

const sampleImages = "../internal/video/moderation/testdata/images"

// openAIPython returns the path of an interpreter with the OpenAI SDK.
func openAIPython(t *testing.T) string {
	provide := exec.Command("../.tools/python/provide", "openai")
	provide.Stderr = os.Stderr
	python, err := provide.Output()
	must(t, err)
	return strings.TrimSpace(string(python))
}

func (c *testCluster) testPythonSDK(t *testing.T) {
	ctx, cancel := context.WithTimeout(t.Context(), 5*time.Minute)
	defer cancel()
	cmd := exec.CommandContext(ctx, openAIPython(t), "client/videos.py", sampleImages)
	cmd.Env = append(os.Environ(), "OPENAI_BASE_URL="+c.gangdURL+"/v1", "OPENAI_API_KEY="+c.user("takes").token)
	out, err := cmd.CombinedOutput()
	t.Logf("%s", out)
	must(t, err)
}

func (c *testCluster) testDeletionRemovesPrompt(t *testing.T) {
	const prompt = "a confidential boat"
	photo, err := os.ReadFile(filepath.Join(sampleImages, "photo.avif"))
	must(t, err)
	u := c.user("discreet")
	var v client.Video
	must(t, u.call("POST", "/v1/videos", "deleted", client.VideoRequest{Prompt: prompt, InputReference: client.NewImageReference(photo)}, &v))
	v = u.awaitEnd(v.ID, 2*time.Minute)
	if v.Status != client.VideoCompleted {
		t.Fatalf("the video failed: %+v", v.Error)
	}
	copies := func() (places []string) {
		search := func(place string, content []byte) {
			if bytes.Contains(content, []byte(prompt)) || strings.Contains(place+string(content), "inputs/"+v.ID) {
				places = append(places, place)
			}
		}
		var gang json.RawMessage
		must(t, u.call("GET", "/v1/gangs/"+v.Gang, "", nil, &gang))
		search("the gang", gang)
		search("Consul", []byte(c.run("consul", "kv", "get", "-recurse")))
		visitFiles(t, filepath.Join(filepath.Dir(c.dir), "blob"), search)
		visitFiles(t, filepath.Join(c.dir, "gangd-0"), search)
		return places
	}
	if before := copies(); len(before) < 3 {
		t.Fatalf("before deletion, the search finds only %v", before)
	}
	must(t, u.call("DELETE", "/v1/videos/"+v.ID, "", nil, new(any)))
	c.eventually(waitTimeout, "the prompt and image are gone", func() string {
		if left := copies(); len(left) > 0 {
			return fmt.Sprint("found in ", left)
		}
		return ""
	})
}

// visitFiles reads the regular files below dir, which may be changing.
func visitFiles(t *testing.T, dir string, visit func(path string, content []byte)) {
	must(t, filepath.WalkDir(dir, func(path string, entry fs.DirEntry, err error) error {
		if err == nil && entry.Type().IsRegular() {
			var content []byte
			content, err = os.ReadFile(path)
			visit(path, content)
		}
		if errors.Is(err, fs.ErrNotExist) {
			return nil
		}
		return err
	}))
}
