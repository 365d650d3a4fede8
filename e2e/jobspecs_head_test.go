package e2e

import (
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
)

// headJob runs the manual's recipe for Ray, which is its format argument. Three allocations share two nodes.
const headJob = `
job "head" {
  type = "batch"
  meta {
    gangd_end_with_member_0 = "true"
    gangd_infra_retries     = "0"
    gangd_files             = "ray"
  }
  group "g" {
    count = 3
    task "t" {
      driver = "exec"
      config {
        command = "/bin/sh"
        args    = ["-ec", %q]
      }
      resources {
        device "nvidia/gpu" { count = 4 }
      }
    }
  }
}`

// fakeRay stands in for both the ray command and the driver program. Worker 1 fails before the head exits, and worker
// 2 blocks until it is stopped.
const fakeRay = `
import os, pathlib, signal, socket, sys, time
host, port = os.environ["RAY_ADDRESS"].rsplit(":", 1)
index = os.environ["NOMAD_ALLOC_INDEX"]
def end(code):
    pathlib.Path(os.environ["GANGD_OUTPUT_DIR"], index).write_text(os.environ["NVIDIA_VISIBLE_DEVICES"])
    os._exit(code)
if "train.py" in sys.argv:
    server = socket.create_server((host, int(port)))
    for _ in range(2):
        server.accept()[0].recv(1)
    end(0)
if "--block" in sys.argv:
    signal.signal(signal.SIGTERM, lambda *_: end(143))
    while (head := socket.socket()).connect_ex((host, int(port))):
        time.sleep(0.05)
    if index == "1":
        end(1)
    head.close()
    while True:
        time.sleep(0.05)
`

func testHeadWithWorkers(t *testing.T, c *testCluster) {
	c.unprivilegedUser()
	c.run("nomad", "job", "run", "-detach", "-var", "program="+torchPython(t), "jobspecs/jobspec/jobspec.nomad.hcl")
	page, err := os.ReadFile("../docs/guides/gangs.md")
	blocks := slices.DeleteFunc(pageBlocks(string(page)), func(b pageBlock) bool { return !strings.Contains(b.text, "ray start") })
	if len(blocks) != 1 {
		t.Fatalf("the manual has %d recipes for Ray: %v", len(blocks), err)
	}
	c.writeFile("ray", fakeRay)
	imitation := torchPython(t) + " $GANGD_FILES_DIR/ray "
	script := strings.NewReplacer("ray start ", imitation, "python ", imitation).Replace(blocks[0].text)
	user := c.tenant("ray-user")
	output := filepath.Join(t.TempDir(), "output")
	user.env = append(user.env, "PATH="+c.bin+":"+os.Getenv("PATH"))
	user.run("gangd", "submit", c.writeFile("head.nomad.hcl", fmt.Sprintf(headJob, script)))
	user.run("gangd", "download", "head", output)
	var gpus []string
	for member := range 3 {
		own, err := os.ReadFile(filepath.Join(output, fmt.Sprint(member)))
		if err != nil {
			t.Fatal(err)
		}
		gpus = append(gpus, strings.Split(string(own), ",")...)
	}
	slices.Sort(gpus)
	if len(slices.Compact(gpus)) != 12 {
		t.Errorf("the members had the GPUs %v, want 12 distinct ones", gpus)
	}
}
