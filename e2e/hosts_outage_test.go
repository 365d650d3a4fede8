package e2e

import (
	"fmt"
	"io"
	"net/http"
	"path/filepath"
	"regexp"
	"strconv"
	"strings"
	"time"

	"github.com/gangd/gangd/internal/gang"
	"github.com/gangd/gangd/internal/gang/ganginfo"
)

const trainingStep = 2 * time.Second

// outageVideoConfig offers a model whose videos take 20 s.
const outageVideoConfig = `
videos {
  default = "slow"
  model "slow" {
    template = "video"
    sizes    = ["160x90"]
    seconds  = [2]
    fps      = 10
    steps    = 20
    params   = { clips = 2, step_ms = 1000 }
    checkpoint {}
    measured "160x90" {
      seconds = 2
      took    = { "1" = "20s" }
    }
    tier "production" {
      within = "30s"
      price  = "0.001"
    }
  }
}
`

// testLongOutage stops all agents while two PyTorch gangs train, a video renders and a gang appends to a shared file.
func (c hostCluster) testLongOutage() {
	finishPausedTraining := c.startPausedTraining()
	training := c.newSurvivor(c.await(c.submitOutageTraining(), "a checkpoint", hasCheckpoint))
	writer := c.startWriter("production")
	c.registerVariant("video", []string{})
	viewer := user{testCluster: c.testCluster}
	video := viewer.requestVideo("", "a red ball bounces over a blue sea")
	var rendering ganginfo.Status
	c.poll(waitTimeout, "the video renders", func() string {
		var all struct{ Gangs []ganginfo.Status }
		c.getFromLeader("/v1/gangs", &all)
		for _, s := range all.Gangs {
			if s.Template == "video" && isRunning(s) {
				rendering = c.status(s.ID)
			}
		}
		return missingUnless(isRunning(rendering), "the video is %s", viewer.video(video.ID).Stage)
	})

	stepBefore := c.lastSavedStep(training.Status)
	c.stopAgents()
	const lastStep = "step 20 of 20"
	if strings.Contains(c.rankLog(rendering), lastStep) {
		c.t.Fatal("the video was rendered before the outage")
	}
	time.Sleep(*hostOutage)
	c.poll(waitTimeout, "the video is rendered without an agent", func() string {
		log := c.rankLog(rendering)
		return missingUnless(strings.Contains(log, lastStep), "the log is:\n%s", log)
	})
	c.restore()

	c.finishWriter(writer)
	c.requireDelivered(viewer, video.ID)
	if s := c.status(rendering.ID); s.Attempt != 1 {
		c.t.Errorf("the video was rendered again: %s", describeGang(s))
	}
	c.requireUnharmed([]survivor{training})
	trained := time.Duration(c.lastSavedStep(training.Status)-stepBefore) * trainingStep
	c.t.Logf("across an outage of %s, the training did the work of %s", *hostOutage, trained)
	if trained < *hostOutage*3/4 {
		c.t.Error("the training paused")
	}
	if s := c.awaitState(training.ID, trainingTimeout, gang.Succeeded); s.Attempt != 1 || s.Failures != 0 {
		c.t.Error(describeGang(s))
	}
	finishPausedTraining()
}

var savedStepLine = regexp.MustCompile(`saved step (\d+),`)

// lastSavedStep reads the step from the training's log, because gangd does not know the steps of a program with
// protocol "none".
func (c hostCluster) lastSavedStep(s ganginfo.Status) (step int) {
	for _, line := range savedStepLine.FindAllStringSubmatch(c.rankLog(s), -1) {
		n, err := strconv.Atoi(line[1])
		must(c.t, err)
		step = max(step, n)
	}
	return step
}

// submitOutageTraining submits a gang that trains for 90 s longer than the outage.
func (c hostCluster) submitOutageTraining() gang.ID {
	c.run("nomad", "job", "run", "-var", "python="+torchPython(c.t), "-var", "script="+filepath.Join(c.root, "jobspecs/finetune/train.py"),
		"-var", "run_as=", "jobspecs/finetune/finetune.nomad.hcl")
	return c.submit(fmt.Sprintf(`gang "training" {
  template      = "finetune"
  gpus          = 2
  gpus_per_node = 1
  params        = { steps = %d, step_seconds = %v }
  checkpoint { every = "5s" }
}`, (*hostOutage+90*time.Second)/trainingStep, trainingStep.Seconds()))
}

func (c hostCluster) requireDelivered(viewer user, id string) {
	if v := viewer.awaitEnd(id, waitTimeout); v.Status != "completed" {
		c.t.Fatalf("the video is %s: %+v", v.Status, v.Outcome)
	}
	response, err := c.client.Get(c.gangdURL + "/v1/videos/" + id + "/content")
	must(c.t, err)
	defer response.Body.Close()
	content, err := io.ReadAll(response.Body)
	if kind := http.DetectContentType(content); err != nil || kind != "video/mp4" {
		c.t.Errorf("the download is %s with %d bytes of %s: %v", response.Status, len(content), kind, err)
	}
}
