package e2e

import (
	"os"
	"strings"
	"testing"

	"github.com/gangd/gangd/internal/gang"
)

// The three allocations of shardsJob share two nodes, and save different states under one name.
const shardsJob = `
job "shards" {
  type = "batch"
  meta {
    gangd_checkpoint        = "true"
    gangd_checkpoint_settle = "200ms"
    gangd_infra_retries     = "0"
  }
  group "shards" {
    count = 3
    task "main" {
      driver = "exec"
      config {
        command = "/bin/sh"
        args = ["-c", <<-END
          cd $GANGD_CHECKPOINT_DIR
          [ $GANGD_ATTEMPT = 1 ] || exec grep -x $NOMAD_ALLOC_INDEX state
          trap 'echo $NOMAD_ALLOC_INDEX >state; exit 0' USR1
          echo "shard $NOMAD_ALLOC_INDEX runs"
          while :; do sleep 0.1; done
        END
        ]
      }
      resources {
        device "nvidia/gpu" { count = 4 }
      }
    }
  }
}`

func testShardsResumeTheirOwnState(t *testing.T, c *testCluster) {
	c.unprivilegedUser()
	c.run("nomad", "job", "run", "-detach", "jobspecs/jobspec/jobspec.nomad.hcl")
	user := c.tenant("shards-user")
	user.env = append(user.env, "PATH="+c.bin+":"+os.Getenv("PATH"))
	words := strings.Fields(user.run("gangd", "submit", "-detach", c.writeFile("shards.nomad.hcl", shardsJob)))
	id := words[len(words)-1] // the ID follows any notes
	for _, shard := range []string{"0", "1", "2"} {
		c.awaitFirstAttemptLog(gang.ID(id), "shard "+shard+" runs")
	}
	user.run("gangd", "pause", id)

	dir := t.TempDir()
	states := ""
	user.run("gangd", "download", "-checkpoint", id, dir)
	files, err := os.ReadDir(dir)
	must(t, err)
	for _, f := range files {
		if f.Name() != downloadMarker {
			states += c.readFile(dir, f.Name())
		}
	}
	requireSubstrings(t, states, "0", "1", "2")

	user.run("gangd", "release", id)
	c.awaitState(gang.ID(id), waitTimeout, gang.Succeeded)
	requireSubstrings(t, user.run("gangd", "status", id), "gangd_checkpoint_layout", "per_rank")
	c.awaitIdle(waitTimeout)
}
