package e2e

import (
	"context"
	"fmt"
	"net/http"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"testing"

	v1 "github.com/google/go-containerregistry/pkg/v1"

	"github.com/gangd/gangd/internal/gang"
)

// testImportAcrossFailover kills the leader while a submission waits for the second of two layers.
func testImportAcrossFailover(t *testing.T, c *testCluster) {
	if os.Geteuid() != 0 && os.Getenv("CI") == "" {
		t.Skip("images need root")
	}
	t.Cleanup(c.cancelAll)
	job := strings.NewReplacer(`job "custom"`, `job "imported"`, `allow_overrides = [`, `allow_overrides = ["image", `, "14336", "0")
	c.run("nomad", "job", "run", c.writeFile("imported.nomad.hcl", job.Replace(c.readFile(c.root, "jobspecs/custom/custom.nomad.hcl"))))
	defer c.run("nomad", "job", "stop", "-purge", "-detach", "imported")

	var mu sync.Mutex
	var blobs []string // the configuration comes first, then the layers
	var stalled atomic.Bool
	origin := startPasswordRegistry(t, func(r *http.Request) {
		if r.Method != http.MethodGet || !strings.Contains(r.URL.Path, "/blobs/") {
			return
		}
		mu.Lock()
		blobs = append(blobs, r.URL.Path)
		stall := len(blobs) == 3
		mu.Unlock()
		if stall {
			stalled.Store(true)
			select {
			case <-r.Context().Done():
			case <-t.Context().Done():
			}
		}
	})
	image := origin.push("team/app:1", v1.Config{Cmd: []string{"sh", "-c", "echo member $NODE_RANK is $(id -u)"}}, imageLayer(t, "sh"), imageLayer(t, "id"))
	file := c.writeFile("imported.hcl", fmt.Sprintf(`gang "imported" {
		template      = "imported"
		gpus          = %d
		gpus_per_node = 1
		image         = %q
		image_auth    = { username = %q, password = %q }
		checkpoint {} # spot nodes require it
	}`, chaosClients, image, origin.username, origin.password))
	progress, err := os.Create(filepath.Join(t.TempDir(), "progress"))
	must(t, err)
	defer progress.Close()
	ctx, cancel := context.WithTimeout(t.Context(), 3*waitTimeout)
	defer cancel()
	var out strings.Builder
	submit := exec.CommandContext(ctx, filepath.Join(c.bin, "gangd"), "submit", "-detach", file)
	submit.Env = c.env
	submit.Stdout = &out
	submit.Stderr = progress
	must(t, submit.Start())
	c.eventually(waitTimeout, "submit reports the stalled import", func() string {
		if text := c.readFile(progress.Name()); !stalled.Load() || !strings.Contains(text, "team/app") {
			return fmt.Sprintf("submit printed %q", text)
		}
		return ""
	})
	c.replaceLeader()
	if err := submit.Wait(); err != nil {
		t.Fatalf("submit: %v\n%s", err, c.readFile(progress.Name()))
	}

	id := strings.TrimSpace(out.String())
	c.awaitState(gang.ID(id), waitTimeout, gang.Succeeded)
	logs := c.run("gangd", "logs", id)
	for member := range chaosClients {
		requireSubstrings(t, logs, fmt.Sprintf("member %d is 0", member))
	}
	c.awaitIdle(laneIdle + waitTimeout)
	mu.Lock()
	defer mu.Unlock()
	if later := blobs[3:]; slices.Contains(later, blobs[1]) || !slices.Contains(later, blobs[2]) {
		t.Errorf("the new leader should download only the second layer; all downloads: %q", blobs)
	}
}
