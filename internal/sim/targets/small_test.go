package targets

import (
	"fmt"
	"math"
	"testing"
	"time"
)

// Short gangs are all queued at the start, for models that take longer to load than a gang takes to run.
func TestBacklog_Goodput(t *testing.T) {
	for _, c := range []struct {
		nodes, models int
		goodput       float64
	}{
		{nodes: 4, models: 4, goodput: 0.90},
		{nodes: 16, models: 4, goodput: 0.85},
		{nodes: 4, models: 8, goodput: 0.85},
		{nodes: 1, models: 2, goodput: 0.85},
	} {
		t.Run(fmt.Sprintf("nodes=%d,models=%d", c.nodes, c.models), func(t *testing.T) {
			rng := newRandom(1)
			w := workload{nodes: c.nodes, loadSeconds: make(map[string]int)}
			for i := range c.models {
				w.loadSeconds[numbered("m", i)] = 40
			}
			for range 600 {
				w.jobs = append(w.jobs, job{
					gpus: 8, runSeconds: rng.between(15, 35), tenant: numbered("t", rng.IntN(20)), tier: production, model: numbered("m", rng.IntN(c.models)),
				})
			}
			checkAtLeast(t, "goodput", w.simulate(t).Goodput, c.goodput)
		})
	}
}

// A 5-minute render needs the whole cluster, while drafts of another model keep arriving.
func TestWideRender_ProgressesAmongDrafts(t *testing.T) {
	for _, c := range []struct{ nodes, load, gap int }{{nodes: 8, load: 60, gap: 120}} {
		t.Run(fmt.Sprintf("nodes=%d,load=%d,gap=%d", c.nodes, c.load, c.gap), func(t *testing.T) {
			rng := newRandom(1)
			w := workload{nodes: c.nodes, loadSeconds: map[string]int{"big": c.load, "small": 30}, until: 2 * time.Hour}
			w.jobs = []job{{gpus: gpusPerNode * c.nodes, runSeconds: 300, tenant: "film", tier: production, model: "big"}}
			for i := range 7200 / c.gap {
				w.jobs = append(w.jobs, job{at: float64(50+c.gap*i) + rng.uniform(0, 10), gpus: 8, runSeconds: 30, tenant: "app", tier: interactive, model: "small"})
			}
			r := w.simulate(t)
			checkAtMost(t, "delay of the render, s", r.tier(production).Delay.Max, float64(20*c.load))
			checkAtMost(t, "longest first step of a draft, s", r.tier(interactive).FirstStep.Max, float64(4*c.load))
		})
	}
}

// Renders of one warm model fill the cluster, and save in 1 s. A draft of that model arrives soon after.
func TestDraft_PreemptsCheapVictim(t *testing.T) {
	for _, nodes := range []int{4} {
		t.Run(fmt.Sprint("nodes=", nodes), func(t *testing.T) {
			w := workload{nodes: nodes, loadSeconds: map[string]int{"m": 40}}
			for range nodes {
				w.jobs = append(w.jobs,
					job{at: 0, gpus: 8, runSeconds: 20, tenant: "a", tier: production, model: "m"},
					job{at: 50, gpus: 8, runSeconds: 600, tenant: "a", tier: production, model: "m"})
			}
			w.jobs = append(w.jobs, job{at: 65, gpus: 8, runSeconds: 30, tenant: "b", tier: interactive, model: "m"})
			checkAtMost(t, "first step of the draft, s", w.simulate(t).tier(interactive).FirstStep.Max, 5)
		})
	}
}

// videoSizes holds the run times of the HunyuanVideo model on the xDiT inference engine, fastest last.
var videoSizes = []size{{2, 925}, {4, 514}, {8, 338}}

const videoLoadSeconds = 60

// videos returns a workload that submits count gangs of the preferred size, one every 15 s.
func videos(nodes, count int, preferred size, elastic []size) workload {
	w := workload{nodes: nodes, loadSeconds: map[string]int{"m": videoLoadSeconds}}
	for i := range count {
		w.jobs = append(w.jobs, job{
			at: float64(15 * i), gpus: preferred.gpus, runSeconds: preferred.runSeconds, tenant: numbered("t", i%5), tier: production, model: "m", elastic: elastic,
		})
	}
	return w
}

func TestElastic_WidthFollowsLoad(t *testing.T) {
	for _, c := range []struct {
		nodes int
		sizes []size
	}{{nodes: 8, sizes: videoSizes}} {
		fastest := c.sizes[len(c.sizes)-1]
		t.Run(fmt.Sprintf("nodes=%d,queue=full", c.nodes), func(t *testing.T) {
			count := 60 * c.nodes
			best := math.Inf(1)
			for _, fixed := range c.sizes {
				best = min(best, videos(c.nodes, count, fixed, nil).simulate(t).MakespanSeconds)
			}
			r := videos(c.nodes, count, fastest, c.sizes).simulate(t)
			t.Logf("work per GPU-hour: %.3f", r.WorkPerGPUHour)
			checkAtLeast(t, "throughput relative to the best fixed width", best/r.MakespanSeconds, 0.95)
		})
		t.Run(fmt.Sprintf("nodes=%d,queue=empty", c.nodes), func(t *testing.T) {
			r := videos(c.nodes, 1, fastest, c.sizes).simulate(t)
			checkAtMost(t, "time relative to the fastest width", r.MakespanSeconds/float64(videoLoadSeconds+fastest.runSeconds), 1.02)
		})
	}
}

// One tenant queues many drafts at once. Another, with no usage, submits one production render.
func TestFlood_DoesNotShutOutLowerTiers(t *testing.T) {
	for _, c := range []struct{ nodes, drafts int }{{nodes: 8, drafts: 1500}} {
		t.Run(fmt.Sprintf("nodes=%d,drafts=%d", c.nodes, c.drafts), func(t *testing.T) {
			rng := newRandom(1)
			w := workload{nodes: c.nodes, loadSeconds: map[string]int{"m": 60}}
			for range c.drafts {
				w.jobs = append(w.jobs, job{gpus: 8, runSeconds: rng.between(30, 50), tenant: "a", tier: interactive, model: "m"})
			}
			w.jobs = append(w.jobs, job{at: 60, gpus: 8, runSeconds: 180, tenant: "b", tier: production, model: "m"})
			checkAtMost(t, "first step of the render, s", w.simulate(t).tier(production).FirstStep.Max, 600)
		})
	}
}

// A 15-minute background gang needs the whole cluster, and starts on its tier's min_share credit.
func TestMinShare_WideGangYieldsAndFinishes(t *testing.T) {
	for _, nodes := range []int{8} {
		t.Run(fmt.Sprint("nodes=", nodes), func(t *testing.T) {
			w := workload{nodes: nodes, loadSeconds: map[string]int{"m": 40, "t": 40}}
			for i := range 4000 {
				w.jobs = append(w.jobs, job{at: float64(10 * i), gpus: 8, runSeconds: 30, tenant: "app", tier: interactive, model: "m"})
			}
			w.jobs = append(w.jobs, job{at: 5, gpus: gpusPerNode * nodes, runSeconds: 900, tenant: "lab", tier: background, model: "t"})
			r := w.simulate(t)
			checkAtMost(t, "longest first step of a draft, s", r.tier(interactive).FirstStep.Max, 400)
			checkAtMost(t, "delay of the background gang, s", r.tier(background).Delay.Max, 36000)
		})
	}
}
