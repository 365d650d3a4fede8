package e2e

import (
	"os"
	"strings"
	"testing"

	"github.com/gangd/gangd/internal/gang"
)

// outputJob has two members. Member 0 succeeds, and member 1 runs until it is stopped.
const outputJob = `
job "output" {
  type = "batch"
  group "workers" {
    count = 2
    task "main" {
      driver = "exec"
      config {
        command = "/bin/sh"
        args = ["-ec", <<-END
          echo "weights $NOMAD_ALLOC_INDEX" >$NOMAD_ALLOC_DIR/data/model.pt
          ln -s /etc $GANGD_OUTPUT_DIR/etc-$NOMAD_ALLOC_INDEX
          echo "member $NOMAD_ALLOC_INDEX has written"
          [ $NOMAD_ALLOC_INDEX = 0 ] || exec sleep infinity
        END
        ]
      }
      resources {
        device "nvidia/gpu" { count = 8 }
      }
    }
  }
}`

func testCancelledJobKeepsItsOutput(t *testing.T, c *testCluster) {
	c.unprivilegedUser()
	c.run("nomad", "job", "run", "-detach", "jobspecs/jobspec/jobspec.nomad.hcl")
	user := c.tenant("output-user")
	user.env = append(user.env, "PATH="+c.bin+":"+os.Getenv("PATH"))
	words := strings.Fields(user.run("gangd", "submit", "-detach", c.writeFile("output.nomad.hcl", outputJob)))
	id := gang.ID(words[len(words)-1]) // the ID follows any notes
	c.awaitFirstAttemptLog(id, "member 1 has written")
	c.eventually(waitTimeout, "member 0 has succeeded", func() string {
		return missingUnless(c.countBlobs(gang.ResultPrefix(id)+"partial") > 0, "the member has uploaded nothing")
	})

	user.run("gangd", "cancel", string(id))
	dir := t.TempDir()
	requireSubstrings(t, user.run("gangd", "download", "-partial", string(id), dir), "partial output", `skipped "etc-0"`, `skipped "etc-1"`)
	requireSubstrings(t, c.readFile(dir, "model.pt"), "weights 0")
	requireSubstrings(t, c.readFile(dir, "model.pt.member-1"), "weights 1")
	requireSubstrings(t, user.run("gangd", "status", string(id)), "attempt 1 left partial output")
	if s := c.status(id); s.Artifact != nil || s.Outputs != nil {
		t.Errorf("the cancelled gang has a result: %+v", s.Outputs)
	}
	c.awaitIdle(waitTimeout)
}
