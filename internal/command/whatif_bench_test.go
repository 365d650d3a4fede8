package command

import (
	"fmt"
	"math/rand/v2"
	"strings"
	"testing"
	"time"

	"golang.org/x/sync/errgroup"

	"github.com/gangd/gangd/internal/command/internal/commandtest"
	"github.com/gangd/gangd/internal/command/internal/exit"
	"github.com/gangd/gangd/internal/gang"
	"github.com/gangd/gangd/internal/gang/ganginfo"
	"github.com/gangd/gangd/internal/store/archive"
	"github.com/gangd/gangd/internal/store/blob"
)

// BenchmarkWhatIf runs the command against an API server with an archive on disk, on 20 nodes at about 75% utilization.
func BenchmarkWhatIf(b *testing.B) {
	for _, gangs := range []int{1000, 100_000} {
		b.Run(fmt.Sprint(gangs), func(b *testing.B) {
			c := newPastCluster(b, 20)
			s := c.serve(b, archiveOf(b, c.generateGangs(gangs)))
			s.args = strings.Fields("whatif -since 90d -nodes +4")
			for b.Loop() {
				code, out, errOut := runCLI(b.Context(), s)
				if code != exit.OK {
					b.Fatal(errOut)
				}
				b.Log(out)
			}
		})
	}
}

// generateGangs returns gangs of 20 tenants and 5 models, of which a third are short and interactive. Their records
// show no waits.
func (c *pastCluster) generateGangs(count int) []ganginfo.Status {
	const gap = 16 * time.Second
	random := rand.New(rand.NewPCG(1, 0))
	first := commandtest.Now.Add(-time.Duration(count)*gap - 3*time.Hour)
	gangs := make([]ganginfo.Status, count)
	for i := range gangs {
		model := fmt.Sprint("model-", random.IntN(5))
		c.setup.Loads[model] = 29 * time.Second
		gpus := 1 << random.IntN(4)
		spec := gang.Spec{Template: model, Model: model, Tenant: fmt.Sprint("tenant-", random.IntN(20)), Tier: "interactive", GPUs: gpus, GPUsPerNode: gpus}
		meanRun := time.Minute
		if random.IntN(3) > 0 {
			spec.Tier = "production"
			spec.Checkpoint = &gang.Checkpoint{Every: time.Minute, Cost: 2 * time.Second}
			meanRun = 12 * time.Minute
		}
		run := time.Second + time.Duration(min(random.ExpFloat64(), 10)*float64(meanRun))
		gangs[i] = pastGang(i, spec, first.Add(time.Duration((float64(i)+random.Float64())*float64(gap))), 0, 30*time.Second, run)
	}
	return gangs
}

func archiveOf(b *testing.B, gangs []ganginfo.Status) *archive.Archive {
	store, err := blob.Open(b.Context(), "file://"+b.TempDir())
	if err != nil {
		b.Fatal(err)
	}
	b.Cleanup(func() { store.Close() })
	a := &archive.Archive{Store: store}
	var writers errgroup.Group
	writers.SetLimit(64)
	for _, g := range gangs {
		writers.Go(func() error { return a.Keep(b.Context(), g) })
	}
	if err := writers.Wait(); err != nil {
		b.Fatal(err)
	}
	return a
}
