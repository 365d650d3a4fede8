package e2e

import (
	"crypto/sha256"
	"encoding/json"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"github.com/gangd/gangd/gangd/client"
)

// testVideoCommand kills gangd video once its first video is accepted, and runs it again with a changed file.
func testVideoCommand(t *testing.T, c *testCluster) {
	dir := t.TempDir()
	tokenFile := filepath.Join(dir, "token")
	c.run("gangd", "token", "create", "-tenant", "batcher", "-scope", "videos", "-out", tokenFile)
	token, err := os.ReadFile(tokenFile)
	must(t, err)
	u := user{c, "batcher", strings.TrimSpace(string(token))}
	command := func(prompts string) *exec.Cmd {
		cmd := exec.CommandContext(t.Context(), filepath.Join(c.bin, "gangd"), "video", "-json", "-f", "-", "-o", filepath.Join(dir, "out"))
		cmd.Env = append(slices.Clone(c.env), "GANGD_TOKEN="+u.token)
		cmd.Stdin = strings.NewReader(prompts)
		cmd.Stderr = t.Output()
		return cmd
	}
	list := func() []client.Video {
		var page client.VideoList
		must(t, u.call("GET", "/v1/videos", "", nil, &page))
		return page.Data
	}

	killed := command("a red boat\na red boat\n")
	must(t, killed.Start())
	c.eventually(waitTimeout, "a video is accepted", func() string {
		if len(list()) == 0 {
			return "the tenant has no videos"
		}
		return ""
	})
	_ = killed.Process.Kill() // a command that has already ended must not pay again either
	_ = killed.Wait()

	again := command("a forbidden boat\r\na red boat\r\n\r\na red boat")
	out, _ := again.Output()
	var printed struct {
		Videos []struct {
			File  string
			Error client.VideoError
			Video client.Video
		}
	}
	must(t, json.Unmarshal(out, &printed))
	if again.ProcessState.ExitCode() != 1 || len(printed.Videos) != 3 || printed.Videos[0].Error.Code != "moderation.input.text" {
		t.Fatalf("%v, want exit code 1 for the rejected prompt:\n%s", again.ProcessState, out)
	}
	if n := len(list()); n != 3 {
		t.Errorf("the tenant has %d videos, want one for each prompt", n)
	}
	for _, saved := range printed.Videos[1:] {
		content, err := os.ReadFile(saved.File)
		must(t, err)
		moderated := saved.Video.Moderation[len(saved.Video.Moderation)-1].SHA256
		if got := fmt.Sprintf("%x", sha256.Sum256(content)); got != moderated || filepath.Ext(saved.File) != ".mp4" {
			t.Errorf("%s has the SHA-256 %s, want an MP4 file with %s", saved.File, got, moderated)
		}
	}
}
