package e2e

import (
	"flag"
	"fmt"
	"maps"
	"math/rand/v2"
	"os"
	"slices"
	"strconv"
	"strings"
	"testing"
	"time"
)

var slurmTrials = flag.Int("slurm.trials", 0, "starts and preemptions of short jobs that BenchmarkSlurm measures; see make bench-slurm")

const slurmNodes, wideRanks, sweepJobs = 2, 16, 200

// BenchmarkSlurm gives the same jobs to a tuned Slurm and then to gangd, and prints their ratios.
func BenchmarkSlurm(b *testing.B) {
	if *slurmTrials == 0 {
		b.Skip("run make bench-slurm")
	}
	b.Run("jobs", func(b *testing.B) {
		var slurm, gangd map[string]float64
		var parts usageByPart
		b.Run("slurm", func(b *testing.B) { slurm, _ = startSlurm(b).measure() })
		b.Run("gangd", func(b *testing.B) { gangd, parts = startGangd(b, slurmNodes).measure() })
		printRatios(slurm, gangd)
		parts.print()
	})
	b.Run("training", func(b *testing.B) {
		var slurm, gangd map[string]float64
		b.Run("slurm", func(b *testing.B) { slurm = startSlurm(b).measureDraft(slurmTrainingTime) })
		b.Run("gangd", func(b *testing.B) { gangd = startGangd(b, slurmNodes).measureDraft(*savesRun) })
		printRatios(slurm, gangd)
	})
}

// slurmTrainingTime can be short, because Slurm requests no periodic saves, and does not protect a job that has just started.
const slurmTrainingTime = 5 * time.Second

func printRatios(slurm, gangd map[string]float64) {
	fmt.Printf("%-44s %8s %8s %6s\n", "", "Slurm", "gangd", "ratio")
	for _, name := range slices.Sorted(maps.Keys(gangd)) {
		fmt.Printf("%-44s %8.2f %8.2f %6.2f\n", name, slurm[name], gangd[name], gangd[name]/slurm[name])
	}
}

// measureDraft returns the figures of a preemption of training that has run for the given time, with a slow store.
func (s *batchSystem) measureDraft(trainingTime time.Duration) map[string]float64 {
	throttleDirectory(s.b, s.store(), *savesRate)
	var waits, saves []float64
	for range *savesTrials {
		p := s.preemptTraining(trainingTime+rand.N(time.Second), "")
		waits = append(waits, p.draftWait)
		saves = append(saves, p.saveSeconds())
		s.endTraining(p)
	}
	return map[string]float64{"draft behind training that saves, s": medianOf(waits), "the training's save, s": medianOf(saves)}
}

// measure returns the figures to compare, and what each part of the system used for the sweep.
func (s *batchSystem) measure() (map[string]float64, usageByPart) {
	start := func(tier, then string, fresh bool) (id string, seconds float64) {
		time.Sleep(rand.N(time.Second)) // Slurm schedules once a second
		seconds = s.timeUntilRun(wideRanks, func(stamp string) { id = s.submitWide(stamp+then, tier, fresh) })
		return id, seconds
	}
	figures := make(map[string]float64)
	for _, whose := range []string{"another", "the same"} {
		fresh := whose == "another"
		figures["start after "+whose+" tenant's job, s"] = s.median(func() float64 {
			_, seconds := start("production", "", fresh)
			return seconds
		})
		figures["preemption of "+whose+" tenant's job, s"] = s.median(func() float64 {
			victim, startup := start("background", "; exec sleep 600", false)
			time.Sleep(time.Duration((3 + 2*startup) * float64(time.Second))) // gangd protects a gang that has just started
			_, seconds := start("production", "", fresh)
			s.shell(s.cancel+" "+victim, "")
			return seconds
		})
	}
	before := s.usage()
	figures["sweep, s"] = s.timeUntilRun(sweepJobs, func(stamp string) { s.submitSweep("sleep 1; "+stamp, sweepJobs) })
	s.awaitAllEnded()
	parts := s.usage().since(before)
	figures["sweep: CPU, s"] = parts.total().cpuSeconds
	figures["sweep: memory afterwards, MiB"] = parts.total().memoryMiB
	return figures, parts
}

func (s *batchSystem) median(trial func() float64) float64 {
	var all []float64
	for range *slurmTrials {
		all = append(all, trial())
		s.awaitAllEnded()
	}
	return medianOf(all)
}

func medianOf(values []float64) float64 { return slices.Sorted(slices.Values(values))[len(values)/2] }

func (s *batchSystem) awaitAllEnded() {
	s.await("all jobs have ended", func() bool { return s.shell(s.active, "") == "" })
}

// timeUntilRun calls submit with a command that records the time. It returns the seconds until that command has run
// count times.
func (s *batchSystem) timeUntilRun(count int, submit func(stamp string)) float64 {
	file, err := os.CreateTemp(s.dir, "stamps")
	must(s.b, err)
	defer file.Close()
	must(s.b, file.Chmod(0o666))
	began := time.Now()
	submit("date +%s%N >>" + file.Name())
	var stamps []string
	s.await("all processes have run", func() bool {
		text, err := os.ReadFile(file.Name())
		must(s.b, err)
		stamps = strings.Fields(string(text))
		return len(stamps) >= count
	})
	last, err := strconv.ParseInt(slices.Max(stamps), 10, 64)
	must(s.b, err)
	return time.Unix(0, last).Sub(began).Seconds()
}
