package e2e

import (
	"flag"
	"fmt"
	"testing"
	"time"
)

var (
	savesTrials  = flag.Int("saves.trials", 0, "preemptions of training that a benchmark measures; see make bench-saves")
	savesMiB     = flag.Int("saves.mib", 600, "size of a save, of all nodes together")
	savesRate    = flag.Int("saves.rate", 25, "MB a second that the store reads or writes, for all nodes together")
	savesRun     = flag.Duration("saves.run", 110*time.Second, "time that training runs under gangd before the draft arrives")
	savesNodes   = flag.Int("saves.nodes", 1, "nodes of BenchmarkSaves")
	savesSharded = flag.Bool("saves.sharded", false, "in BenchmarkSaves, each node needs the files of all nodes to resume")
)

const savesStepSeconds = 0.5

// BenchmarkSaves preempts training with a short, urgent job (a draft), while the blob store is slower than the nodes' disks.
func BenchmarkSaves(b *testing.B) {
	if *savesTrials == 0 {
		b.Skip("run make bench-saves")
	}
	s := startGangd(b, *savesNodes)
	throttleDirectory(b, s.store(), *savesRate)
	var options string
	if *savesSharded {
		options = "--sharded"
	}
	figures := make(map[string][]float64)
	for range *savesTrials {
		p := s.preemptTraining(*savesRun, options)
		s.await("training has resumed", func() bool { return len(p.trainer.events("start")) >= 2*s.nodes })
		resumed := p.trainer.last("start")
		for unit, value := range map[string]float64{
			"local-save-s": p.saveSeconds(),
			"draft-wait-s": p.draftWait,
			"work-lost-s":  float64(p.reachedStep()-resumed.Step) * savesStepSeconds,
			"resume-s":     resumed.Time - p.submitted - p.draftWait,
		} {
			figures[unit] = append(figures[unit], value)
		}
		s.endTraining(p)
	}
	b.ReportMetric(0, "ns/op")
	for unit, values := range figures {
		b.ReportMetric(medianOf(values), unit)
	}
}

// preemptedTraining is a training job that a draft has preempted.
type preemptedTraining struct {
	id      string
	trainer fakeTrainer
	// submitted is the draft's submission time in Unix seconds, and draftWait is the number of seconds until all its
	// ranks had run.
	submitted, draftWait float64
}

// preemptTraining lets training run on all GPUs for the given time, and then runs a draft that needs them all.
func (s *batchSystem) preemptTraining(after time.Duration, options string) preemptedTraining {
	p := preemptedTraining{trainer: newFakeTrainer(s.b, s.dir)}
	p.id = s.train(p.trainer, fmt.Sprintf("--mib %d --step-seconds %v %s", *savesMiB/s.nodes, savesStepSeconds, options))
	s.await("training has started", func() bool { return len(p.trainer.events("start")) == s.nodes })
	time.Sleep(after)
	p.submitted = float64(time.Now().UnixMicro()) / 1e6
	p.draftWait = s.timeUntilRun(8*s.nodes, func(stamp string) { s.submitWide(stamp, "production", false) })
	return p
}

// endTraining cancels the job, and waits until the store is idle.
func (s *batchSystem) endTraining(p preemptedTraining) {
	s.shell(s.cancel+" "+p.id, "")
	s.awaitAllEnded()
	var before string
	s.await("all uploads have ended", func() bool {
		time.Sleep(2 * time.Second)
		now := s.shell("du --summarize --bytes "+s.store()+" 2>&1 || true", "") // files may vanish meanwhile
		idle := now == before
		before = now
		return idle
	})
}

// saveSeconds returns the time that the slowest node took for the save that the draft caused.
func (p preemptedTraining) saveSeconds() (slowest float64) {
	for _, e := range p.trainer.events("saved") {
		if e.Attempt == 1 && e.Time > p.submitted {
			slowest = max(slowest, e.Seconds)
		}
	}
	if slowest == 0 {
		p.trainer.t.Error("training was stopped before it had saved")
	}
	return slowest
}

// reachedStep returns the last step of the preempted attempt.
func (p preemptedTraining) reachedStep() (step int) {
	for _, e := range p.trainer.events("step") {
		if e.Attempt == 1 {
			step = max(step, e.Step)
		}
	}
	return step
}
