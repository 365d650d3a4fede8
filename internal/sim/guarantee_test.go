package sim

import (
	"fmt"
	"testing"
	"time"

	"pgregory.net/rapid"

	"github.com/gangd/gangd/internal/gang"
	"github.com/gangd/gangd/internal/policy"
	"github.com/gangd/gangd/internal/scheduler"
	"github.com/gangd/gangd/internal/sim/soak"
)

const (
	modelLoad = 2 * time.Second
	veryLong  = 100 * 24 * time.Hour
)

var builtInTiers = []string{"interactive", "production", "background"}

// While an organization has a pending gang within its guarantee, one of its gangs starts at least
// every (n + 1) × H, plus ten load times and the grace period. n counts the organizations with a
// guarantee, and H is the longest that policy lets a gang hold GPUs. See docs/internals/scheduling.md.
func TestOrganization_GetsItsGuaranteeWhateverPolicyAllows(t *testing.T) {
	soak.Check(t, 20_000, func(t *rapid.T) int {
		s := newHostileWorkload(t)
		if rapid.IntRange(0, 4).Draw(t, "opening") == 4 {
			s.slowResize()
		}
		for i := range rapid.IntRange(1, 4).Draw(t, "hostile streams") {
			s.hostileStream(i)
		}
		gpus := rapid.SampledFrom([]int{1, 4, 8, s.guaranteed}).Draw(t, "gpus")
		spec := withGPUs(gang.Spec{Name: "sure", Tier: rapid.SampledFrom(builtInTiers).Draw(t, "tier"), Model: rapid.SampledFrom([]string{"", "m"}).Draw(t, "model")}, min(gpus, s.guaranteed))
		spec.Estimate = rapid.SampledFrom([]time.Duration{longestRun / 4, veryLong}).Draw(t, "estimate")
		at := time.Duration(rapid.IntRange(0, 120).Draw(t, "arrival")) * time.Second
		for i := range 4 {
			spec.Tenant = fmt.Sprint("sure-", i%2)
			s.submit(at+time.Duration(i*i)*longestRun/2, spec, longestRun/4)
		}
		watch := guaranteeWatch{hostileWorkload: s, gpus: spec.GPUs, guaranteedGangs: make(map[gang.ID]bool), since: -1}
		watch.bound = time.Duration(s.guarantees+1)*(longestRun+modelLoad+s.slowestSave) + 10*modelLoad + 10*time.Second
		e := &slowRestoreEngine{countingEngine{Engine: scheduler.New(s.scenario.Rules)}}
		if _, err := Run(s.scenario, e, Options{Until: s.end, Brief: true}, watch.checkRecord); err != nil {
			t.Fatal(err)
		}
		return e.events
	})
}

// hostileWorkload is a workload in which the organization "sure" has a guarantee, and the others try to keep it from
// getting its GPUs. Each tier has a max_run of at most longestRun.
type hostileWorkload struct {
	*workload
	policy policy.Rules
	// guaranteed is the guarantee of "sure", and guarantees counts the organizations that have one.
	guaranteed, guarantees int
	nonPreemptible         map[string]int // the non-preemptible GPUs of each tenant
	slowestSave            time.Duration  // the longest save among the gangs that can resize
}

func newHostileWorkload(t *rapid.T) *hostileWorkload {
	s := &hostileWorkload{workload: newWorkload(t, rapid.IntRange(1, 3).Draw(t, "nodes"), time.Hour), guarantees: 1, nonPreemptible: make(map[string]int)}
	s.end = 12 * longestRun
	s.guaranteed = min(s.gpus(), rapid.SampledFrom([]int{24, 16, 8, 4}).Draw(t, "guaranteed"))
	rival := min(s.gpus()-s.guaranteed, rapid.SampledFrom([]int{0, 2, 8}).Draw(t, "rival's guarantee"))
	if rival > 0 {
		s.guarantees++
	}
	rules := &s.scenario.Rules
	rules.Organizations = []scheduler.Organization{{Name: "sure", Guaranteed: s.guaranteed, Weight: 0.01}, {Name: "rival", Guaranteed: rival}, {Name: "crowd"}}
	rules.FloodLimit = longestRun
	rules.Models = []scheduler.Model{{Name: "m", Load: modelLoad}, {Name: "n", Load: modelLoad}}
	rules.Tiers[2].MinShare = rapid.SampledFrom([]float64{0.05, 0.4}).Draw(t, "min_share")
	for i := range 10 {
		for _, o := range rules.Organizations {
			s.addTenant(scheduler.Tenant{Name: fmt.Sprint(o.Name, "-", i), Organization: o.Name})
		}
	}
	s.policy.Tiers = make(map[string]policy.Tier)
	for _, tier := range builtInTiers {
		s.policy.Tiers[tier] = policy.Tier{
			MaxRun: longestRun, DefaultMaxRun: rapid.SampledFrom([]time.Duration{0, longestRun / 2}).Draw(t, "default_max_run"),
			MaxGPUs: rapid.SampledFrom([]int{0, 0, 0, 8}).Draw(t, "max_gpus"),
		}
	}
	s.policy.Defaults.MaxNonPreemptibleGPUs = rapid.SampledFrom([]*int{nil, nil, new(8), new(0)}).Draw(t, "max_non_preemptible_gpus")
	return s
}

func withGPUs(spec gang.Spec, gpus int) gang.Spec {
	spec.GPUs = gpus
	spec.GPUsPerNode = min(gpus, 8)
	return spec
}

// submit adds a gang if policy allows it.
func (s *hostileWorkload) submit(at time.Duration, spec gang.Spec, runs time.Duration) {
	if s.policy.Apply(&spec, s.nonPreemptible[spec.Tenant]) != nil {
		return
	}
	s.nonPreemptible[spec.Tenant] += policy.NonPreemptibleGPUs(&spec, 1)
	if c := spec.Checkpoint; c != nil && len(spec.Elastic) > 0 {
		s.slowestSave = max(s.slowestSave, min(c.Cost, longestRun))
	}
	s.arrive(at, gangKind{&spec, runs})
}

// slowResize submits a gang that grows once a brief one has ended. It cannot be preempted while it saves.
func (s *hostileWorkload) slowResize() {
	s.submit(0, withGPUs(gang.Spec{Name: "brief", Tenant: "crowd-0", Tier: "production"}, 4), time.Second)
	s.submit(time.Millisecond, withGPUs(gang.Spec{
		Name: "grows", Tenant: "crowd-0", Tier: "production", Estimate: 10 * veryLong,
		Elastic:    []gang.Size{{GPUs: 4, Run: 20 * veryLong}, {GPUs: s.gpus(), Run: 10 * veryLong}},
		Checkpoint: &gang.Checkpoint{Cost: rapid.SampledFrom([]time.Duration{veryLong, longestRun}).Draw(s.T, "cost")},
	}, s.gpus()), 10*veryLong)
}

// hostileStream submits gangs that never finish by themselves, staggered so that they do not end together.
func (s *hostileWorkload) hostileStream(n int) {
	durations := func(label string, of ...time.Duration) time.Duration { return rapid.SampledFrom(of).Draw(s.T, label) }
	spec := withGPUs(gang.Spec{
		Name: fmt.Sprint("hostile", n), Tier: rapid.SampledFrom(builtInTiers).Draw(s.T, "tier"), Model: rapid.SampledFrom([]string{"", "m", "n"}).Draw(s.T, "model"),
		Pinned: rapid.Bool().Draw(s.T, "non-preemptible"), MaxRun: durations("max_run", 0, 0, longestRun, 41*time.Second, veryLong),
	}, rapid.SampledFrom([]int{s.gpus(), 8, 4, 2}).Draw(s.T, "gpus"))
	if rapid.Bool().Draw(s.T, "checkpoints") {
		spec.Checkpoint = &gang.Checkpoint{Cost: durations("cost", 0, 5*time.Second, longestRun, veryLong), Every: durations("every", 0, 10*time.Second)}
		if rapid.Bool().Draw(s.T, "elastic") {
			spec.Elastic = []gang.Size{{GPUs: 1, Run: 2 * veryLong}, {GPUs: spec.GPUs, Run: veryLong}}
		}
	}
	estimate := durations("estimate", 0, time.Millisecond, 5*time.Second, longestRun, veryLong)
	deadline := durations("deadline", 0, 0, longestRun)
	owner := rapid.SampledFrom([]string{"crowd", "rival", "alone"}).Draw(s.T, "owner")
	gap := durations("gap", 0, 50*time.Second) * time.Duration(spec.GPUs) / time.Duration(s.gpus())
	for i := range 16 * s.gpus() / spec.GPUs {
		at := time.Duration(3+7*n)*time.Second + time.Duration(i)*gap
		spec.Tenant = fmt.Sprint(owner, "-", i%10)
		spec.Estimate = estimate
		if estimate == veryLong { // each appears to end before the earlier ones, and so may backfill
			spec.Estimate -= time.Duration(i) * time.Hour
		}
		if deadline > 0 {
			spec.DeadlineMillis = epoch.Add(at + deadline).UnixMilli()
		}
		s.submit(at, spec, veryLong)
	}
}

// slowRestoreEngine overstates restore times: the engine sees some checkpoints as taking very long to restore,
// although they take no time.
type slowRestoreEngine struct{ countingEngine }

func (e *slowRestoreEngine) Apply(event scheduler.Event, now time.Time) ([]scheduler.Decision, error) {
	all, _ := event.(scheduler.Together)
	for i, one := range all {
		if submit, ok := one.(scheduler.Submit); ok && submit.Gang.Spec.Checkpoint != nil && submit.Gang.Seq%2 == 0 {
			spec := *submit.Gang.Spec
			checkpoint := *submit.Gang.Spec.Checkpoint
			checkpoint.Restore = veryLong
			spec.Checkpoint = &checkpoint
			submit.Gang.Spec = &spec
			all[i] = submit
		}
	}
	return e.countingEngine.Apply(event, now)
}

// guaranteeWatch measures how long "sure", whose gangs all have one size, waits within its guarantee.
type guaranteeWatch struct {
	*hostileWorkload
	bound            time.Duration
	gpus             int
	guaranteedGangs  map[gang.ID]bool
	pending, running int           // numbers of gangs
	since            time.Duration // when the current wait began, or -1 if there is none
}

func (w *guaranteeWatch) checkRecord(r Record) error {
	if w.since >= 0 && r.At-w.since > w.bound {
		return fmt.Errorf("a gang has waited within the guarantee since %s; the bound is %s", w.since, w.bound)
	}
	if f, ok := r.Fact.(Submitted); ok && f.Tenant[:4] == "sure" {
		w.guaranteedGangs[r.Gang] = true
	}
	if !w.guaranteedGangs[r.Gang] {
		return nil
	}
	switch r.Fact.(type) {
	case Submitted:
		w.pending++
	case Started:
		w.pending--
		w.running++
		w.since = -1
	case Stopped:
		w.pending++
		w.running--
	case Finished, Rejected:
		w.pending--
	}
	if w.pending == 0 || (w.running+1)*w.gpus > w.guaranteed {
		w.since = -1
	} else if w.since < 0 {
		w.since = r.At
	}
	return nil
}
