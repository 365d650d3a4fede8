package e2e

import (
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	v1 "github.com/google/go-containerregistry/pkg/v1"

	"github.com/gangd/gangd/internal/gang"
)

// containerJob is a Docker job whose members save on SIGUSR1, and end once resumed. Its format arguments are the
// image, username and password.
const containerJob = `
job "Container_Job" {
  type = "batch"
  meta {
    gangd_tier       = "background"
    gangd_checkpoint = "true"
    greeting         = "hello"
  }
  group "workers" {
    count = 2
    network {
      port "board" {}
    }
    volume "data" {
      type      = "host"
      source    = "data"
      read_only = true
    }
    task "main" {
      driver = "docker"
      volume_mount {
        volume      = "data"
        destination = "/data"
      }
      config {
        image   = %q
        args    = ["index=${NOMAD_ALLOC_INDEX}", "${NOMAD_META_greeting}", "${node.unique.name}"]
        volumes = ["local/run.sh:/opt/run.sh:ro", "/etc/os-release:/host/release"]
        auth {
          username = %q
          password = %q
        }
      }
      template {
        destination = "local/run.sh"
        data        = <<-END
          [ {{ env "NOMAD_PORT_board" }} = "$NOMAD_PORT_board" ] && [ -f /local/run.sh ] && [ -s /data/data ] && [ -s /host/release ] || exit 1
          state=$GANGD_CHECKPOINT_DIR/state-{{ env "NOMAD_ALLOC_INDEX" }}
          echo "attempt $GANGD_ATTEMPT" >/alloc/data/note && [ -e "$state" ] && echo "$NOMAD_ALLOC_NAME resumed: $* of $WORLD_SIZE" && exit 0
          trap 'echo saved >"$state"' USR1
          echo "member $NOMAD_ALLOC_INDEX is ready"
          while :; do sleep 0.2; done
        END
      }
      resources {
        memory = 256
        device "nvidia/gpu" { count = 8 }
      }
    }
  }
}`

// testTranslatedJobspecs runs a PyTorch job and a Docker job, each of which needs the whole cluster.
func testTranslatedJobspecs(t *testing.T, c *testCluster) {
	c.unprivilegedUser()
	c.run("nomad", "job", "run", "-detach", "-var", `volumes=["data"]`, "-var", "program="+torchPython(t), "jobspecs/jobspec/jobspec.nomad.hcl")
	allowDataVolume(t, c)
	origin := startPasswordRegistry(t)
	image := origin.push("team/job:1", v1.Config{Entrypoint: []string{"sh", "/opt/run.sh"}}, imageLayer(t, "sh", "sleep"))
	user := c.tenant("nomad-user")
	user.env = append(user.env, "PATH="+c.bin+":"+os.Getenv("PATH"))
	submit := func(args ...string) gang.ID {
		words := strings.Fields(user.run("gangd", append([]string{"submit", "-detach"}, args...)...))
		return gang.ID(words[len(words)-1]) // the ID follows any notes
	}

	user.requireRefusal([]string{"submit", c.writeFile("wrong.nomad.hcl", fmt.Sprintf(containerJob, image, origin.username, "wrong"))}, `task "main" > config`)
	container := submit(c.writeFile("container.nomad.hcl", fmt.Sprintf(containerJob, image, origin.username, origin.password)))
	c.awaitFirstAttemptLog(container, "member 0 is ready")
	c.awaitFirstAttemptLog(container, "member 1 is ready")
	requireSubstrings(t, user.run("gangd", "exec", string(container), "-member", "1", "--", "sh", "-c", `[ -f /opt/run.sh ] && echo "in $NOMAD_ALLOC_NAME"`), "in Container_Job.workers[1]")

	// A job of the same tier waits, and one of a higher tier preempts.
	training := []string{"-var", "python=" + torchPython(t), "-var", "gpus_per_node=8", "-var", "steps=150", "jobspecs/jobspec/train.nomad.hcl"}
	requireSubstrings(t, user.run("gangd", append([]string{"plan"}, training...)...), "Would preempt", string(container))
	waiting := submit(append([]string{"-meta", "gangd_tier=background", "-meta", "gangd_checkpoint_every=2s"}, training...)...)
	requireOneGangHoldsGPUs := func() {
		held := make(map[string]int)
		for _, n := range c.nodes() {
			for _, gpu := range n.GPUs {
				held[gpu.Gang]++
			}
		}
		delete(held, "")
		if len(held) > 1 {
			t.Fatalf("the gangs share the cluster: %v", held)
		}
	}
	requireOneGangHoldsGPUs()
	if c.status(waiting).State != gang.Queued {
		t.Errorf("%s does not wait for %s", waiting, container)
	}
	user.run("gangd", "update", "-tier", "production", string(waiting))
	c.eventually(3*waitTimeout, "the training job has saved", func() string {
		requireOneGangHoldsGPUs()
		s := c.status(waiting)
		if s.State.Terminal() {
			t.Fatalf("%s is %s: %s", waiting, s.State, s.Why)
		}
		return missingUnless(hasCheckpoint(s), "the gang is %s", s.State)
	})
	c.awaitState(c.submitForTest(gangFile("urgent", shape(1, 1, `tier = "interactive"`, `reuse = "never"`), smallParams+"steps = 2")), waitTimeout, gang.Succeeded)

	for _, id := range []gang.ID{waiting, container} {
		if s := c.awaitState(id, 3*waitTimeout, gang.Succeeded); s.Attempt < 2 || len(s.EndedAttempt().Members) != 2 {
			t.Errorf("the attempts of %s are %+v, want a resume on two nodes", id, s.Attempts)
		}
	}
	requireSubstrings(t, user.run("gangd", "logs", string(container)),
		"Container_Job.workers[0] resumed: index=0 hello client-", "Container_Job.workers[1] resumed: index=1 hello client-", " of 2")
	preempted, result := t.TempDir(), t.TempDir()
	user.run("gangd", "download", "-attempt", "1", string(container), preempted)
	user.run("gangd", "download", string(container), result)
	requireSubstrings(t, c.readFile(preempted, "note"), "attempt 1")
	requireSubstrings(t, c.readFile(result, "note"), fmt.Sprint("attempt ", c.status(container).Attempt))
	model := filepath.Join(t.TempDir(), "model")
	user.run("gangd", "download", string(waiting), model)
	if from := strings.TrimSpace(c.readFile(model, "resumed_from.txt")); slices.Contains([]string{"", "0"}, from) {
		t.Errorf("the training job resumed from step %q, want a checkpoint's step", from)
	}
	c.awaitIdle(waitTimeout)
	c.run("gangd", "model", "remove", "-all", "tenant-image:nomad-user:"+strings.TrimSuffix(image, ":1"))
}
