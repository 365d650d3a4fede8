package e2e

import (
	"fmt"
	"slices"
	"strings"
	"syscall"
	"time"

	"github.com/gangd/gangd/internal/gang"
	"github.com/gangd/gangd/internal/gang/ganginfo"
)

// upgradeSteps is the number of steps of every ddim gang whose video TestRelease compares.
const upgradeSteps = 20

// onePerNode is the shape of most gangs in TestRelease, whose two nodes have four GPUs each.
const onePerNode = "gpus = 2\ngpus_per_node = 1"

// upgradeGang returns the file of a ddim gang. Its video depends neither on its attributes nor on the step time.
func upgradeGang(name, attributes string, step time.Duration) string {
	return gangFile(name, attributes+"\ncheckpoint { every = \"1s\" }",
		fmt.Sprintf("steps = %d\nstep_ms = %d\nframes = 4\nclips = 2\nwidth = 64\nheight = 64", upgradeSteps, step.Milliseconds()))
}

// scriptOnEachNode returns the file of a gang that runs on both nodes with the fixtures' script template.
func scriptOnEachNode(name, attributes, script string) string {
	return fmt.Sprintf("gang %q {\ntemplate = \"script\"\n%s\n%s\nargs = [\"-c\", %q]\n}", name, onePerNode, attributes, script)
}

// survivorJob is a Nomad handle whose gang runs for longer than the test.
const survivorJob = `job "survivor" {
  type      = "batch"
  namespace = "gangs"
  group "gang" {
    task "gang" {
      driver = "gang"
      config {
        template      = "ddim"
        gpus          = 2
        gpus_per_node = 1
        preemptible   = false
        params        = { prompt = "a red ball", steps = 1000, step_ms = 1000, frames = 2, clips = 2, width = 64, height = 64 }
        checkpoint { every = "1s" }
      }
    }
  }
}`

// awaitSurvivorGang waits until survivorJob has one gang, and one handle that runs and has never restarted. It
// returns the gang's ID.
func (c *testCluster) awaitSurvivorGang() gang.ID {
	var gangs []string
	c.eventually(waitTimeout, "the job has its first handle and gang", func() string {
		const states = "{{range .}}{{range .TaskStates}}{{.State}} after {{.Restarts}} restarts;{{end}}{{end}}"
		handles := strings.TrimSpace(c.run("nomad", "job", "allocs", "-namespace=gangs", "-t", states, "survivor"))
		gangs = strings.Fields(c.run("gangd", "status", "-quiet", "-name", "survivor"))
		return missingUnless(handles == "running after 0 restarts;" && len(gangs) == 1, "handles %q, gangs %v", handles, gangs)
	})
	return gang.ID(gangs[0])
}

// pacedTrainer is an ordinary program that saves on SIGUSR1. If paced is set, each step takes a second until SIGUSR2.
const pacedTrainer = `
trap 'echo $step $sum >$GANGD_CHECKPOINT_DIR/state' USR1
trap 'paced=' USR2
step=0 sum=$RANK
while [ $step -lt 5000 ]; do
  step=$((step + 1)) sum=$(((sum * 31 + step) % 1000003))
  [ -z "$paced" ] || sleep 1
done
echo $step $sum >$GANGD_OUTPUT_DIR/rank-$RANK`

// releasedLoad is the cluster's workload when its upgrade begins. On each node, three GPUs are busy and one has a warm lane.
type releasedLoad struct {
	// survivor and trainer run through the whole upgrade. survivorRanks are the processes of survivor.
	survivor      ganginfo.Status
	survivorRanks []process
	trainer       gang.ID
	// queue lists the gangs that wait for blocker's GPUs, in the order of their submission.
	blocker   gang.ID
	queue     []gang.ID
	warmLanes []gang.LaneID
	// video and trained are the results of undisturbed runs of upgradeGang and pacedTrainer.
	video   referenceVideo
	trained map[string]string
}

func (c *testCluster) startLoad() (load releasedLoad) {
	load.trained = c.outputFiles("release/gangd", c.submit(scriptOnEachNode("undisturbed-trainer", "", pacedTrainer)))

	c.run("nomad", "job", "run", "-detach", c.writeFile("survivor.nomad.hcl", survivorJob))
	load.survivor = c.awaitProgress(c.awaitSurvivorGang())
	load.survivorRanks = c.ranks(load.survivor)
	load.trainer = c.submit(scriptOnEachNode("trainer", "preemptible = false\ncheckpoint { every = \"2s\" }", "paced=1"+pacedTrainer))
	load.blocker = c.submit(scriptOnEachNode("blocker", "", "exec sleep 3600"))
	c.awaitCheckpointAfter(load.trainer, 0)
	c.awaitState(load.blocker, waitTimeout, gang.Running)

	undisturbed := c.awaitState(c.submit(upgradeGang("undisturbed", onePerNode, 0)), waitTimeout, gang.Succeeded)
	load.video = referenceVideo{sha256: undisturbed.Artifact.SHA256}
	load.warmLanes = sortedLanes(undisturbed)

	for _, name := range []string{"first", "second"} {
		// Their tier is the lowest, so that later gangs can pass them.
		id := c.submit(upgradeGang(name, "gpus = 4\ngpus_per_node = 2\ntier = \"background\"", 0))
		load.queue = append(load.queue, id)
	}
	return load
}

func sortedLanes(s ganginfo.Status) []gang.LaneID {
	var lanes []gang.LaneID
	for _, member := range s.Members {
		lanes = append(lanes, member.Lane)
	}
	slices.Sort(lanes)
	return lanes
}

// requireStillSaving checks that both running gangs are in their first attempt, and commit a checkpoint that began
// after the call.
func (c *testCluster) requireStillSaving(load releasedLoad) {
	for _, id := range []gang.ID{load.survivor.ID, load.trainer} {
		// The first new checkpoint may have begun earlier.
		step := c.awaitCheckpointAfter(id, 0)
		step = c.awaitCheckpointAfter(id, step)
		c.awaitCheckpointAfter(id, step)
		if s := c.status(id); s.State != gang.Running || s.Attempt != 1 {
			c.t.Fatalf("gang %s is %s in attempt %d: %s", id, s.State, s.Attempt, s.Why)
		}
	}
	c.requireSameRanks(load.survivor, load.survivorRanks)
}

// requireWarmLanesReused checks that a new gang runs in the lanes that the release left warm.
func (c *testCluster) requireWarmLanesReused(load releasedLoad) {
	id := c.submit(upgradeGang("warm", onePerNode, 0))
	c.requireReferenceVideo(id, 1, load.video)
	lanes := sortedLanes(c.status(id))
	if len(lanes) != 2 || lanes[0] == "" || !slices.Equal(lanes, load.warmLanes) {
		c.t.Errorf("the gang ran in lanes %q, want the warm lanes %q", lanes, load.warmLanes)
	}
}

// requireQueueRunsInOrder checks that the queued gangs still wait, and start in order once GPUs are free.
func (c *testCluster) requireQueueRunsInOrder(load releasedLoad) {
	for _, id := range load.queue {
		if s := c.status(id); s.State != gang.Queued {
			c.t.Errorf("gang %s is %s, want queued", id, s.State)
		}
	}
	c.cancel(load.blocker)
	var previousStart int64
	for _, id := range load.queue {
		c.requireReferenceVideo(id, 1, load.video)
		started := c.status(id).Times.Started
		if started <= previousStart {
			c.t.Errorf("gang %s started before the gang that was submitted first", id)
		}
		previousStart = started
	}
}

// finishLoad lets the trainer end with the result of its undisturbed run, and stops the survivor through its handle.
func (c *testCluster) finishLoad(load releasedLoad) {
	for _, p := range processes() {
		if p.getenv("GANGD_GANG_ID") == string(load.trainer) && strings.HasPrefix(p.cmdline, "/bin/sh") {
			_ = syscall.Kill(p.pid, syscall.SIGUSR2) // the shell's child may have ended
		}
	}
	c.requireOutput(load.trainer, load.trained)
	if s := c.status(load.trainer); s.Attempt != 1 || len(load.trained) != 2 {
		c.t.Errorf("the trainer took %d attempts, and its undisturbed run made %q", s.Attempt, load.trained)
	}

	c.awaitSurvivorGang()
	c.run("nomad", "job", "stop", "-namespace=gangs", "-detach", "survivor")
	c.awaitState(load.survivor.ID, waitTimeout, gang.Cancelled)
}
