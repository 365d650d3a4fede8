package report

import (
	"fmt"
	"math"
	"slices"
	"time"

	"github.com/gangd/gangd/internal/config"
	"github.com/gangd/gangd/internal/sim"
)

// Report holds the statistics of one simulation under a policy.
type Report struct {
	Policy string `json:"policy"`
	// Utilization is the share of the capacity that gangs held, until the end of the simulation.
	Utilization float64 `json:"utilization"`
	// Goodput is sim.GPUSeconds.Goodput as a share of the capacity.
	Goodput float64 `json:"goodput"`
	// WorkPerGPUHour is the work done (see sim.Life.Work) divided by the GPU time held. Unlike
	// Goodput, it falls when an elastic gang runs at an inefficient size, and ignores idle GPUs.
	WorkPerGPUHour float64 `json:"work_per_gpu_hour"`
	Preemptions    int     `json:"preemptions"`
	Moves          int     `json:"moves,omitempty"` // Moves also count as Preemptions.
	// MakespanSeconds is when the last gang ended.
	MakespanSeconds float64 `json:"makespan_s"`
	All             Row     `json:"all"`
	ByTier          []Row   `json:"by_tier"`
	BySize          []Row   `json:"by_size"`
	// ByOrganization has a row for each organization, followed by a row for each of its tenants, named ORGANIZATION/TENANT.
	ByOrganization []Row  `json:"by_organization,omitempty"`
	Widest         Widest `json:"widest"`
	// TookSeconds is the real time that the simulation took.
	TookSeconds float64 `json:"took_s"`
}

// Row holds the statistics of a class of gangs. Rejected gangs count only in Rejected. Unfinished gangs count as if
// they had ended with the simulation. Failed gangs count towards waits but not towards Delay and Slowdown, because
// they did not do all their work.
type Row struct {
	Class string `json:"class"`
	// Gangs counts the gangs that arrived and were not rejected.
	Gangs      int `json:"gangs"`
	Rejected   int `json:"rejected"`
	Unfinished int `json:"unfinished"`
	// Failed counts the gangs that failed or were cancelled.
	Failed int `json:"failed"`
	// Delay is the time from submission to the end, less the run time on an idle cluster with the weights loaded. It
	// covers all the time that other gangs and failures cost a gang, however many attempts it had.
	Delay Spread `json:"delay_s"`
	// Wait is the total time in the queue, before the first start and between attempts.
	Wait Spread `json:"wait_s"`
	// WaitCounts is a histogram of the waits. Entry i counts the waits from WaitBounds[i-1] to just below
	// WaitBounds[i], and the last entry counts all longer waits.
	WaitCounts []int `json:"wait_counts"`
	// FirstStep is the time from submission until the run begins: queueing and loading.
	FirstStep Spread `json:"first_step_s"`
	// TargetMet is the share of the gangs whose FirstStep is within target_wait. Only the rows
	// of tiers with a target have it.
	TargetMet *float64 `json:"target_met,omitempty"`
	// Deadlines counts the gangs that have a deadline, and DeadlinesMissed those that missed it.
	Deadlines       int `json:"deadlines"`
	DeadlinesMissed int `json:"deadlines_missed"`
	// Starts counts all starts. WarmStarts counts the starts in which no member had to load a model, and WarmShare is
	// WarmStarts divided by Starts.
	Starts     int     `json:"starts"`
	WarmStarts int     `json:"warm_starts"`
	WarmShare  float64 `json:"warm_start_share"`
	// Wakes counts the starts that were not warm, but in which every member had the model loaded or parked.
	Wakes int `json:"wakes,omitempty"`
	// Slowdown is the bounded slowdown: the time from submission to the end, divided by the run time on an idle
	// cluster or by 10 s, whichever is longer. It is at least 1.
	Slowdown Spread `json:"bounded_slowdown"`
	// Lost is the GPU time that had to be repeated, and Loading is the time spent loading weights and checkpoints, in
	// GPU-seconds.
	Lost    float64 `json:"lost_gpu_s"`
	Loading float64 `json:"loading_gpu_s"`
	// Held is the gangs' total GPU time, and Work is the work that they completed (sim.Life.Work), in GPU-seconds.
	Held float64 `json:"held_gpu_s"`
	Work float64 `json:"work_gpu_s"`
}

// WaitBounds holds the bucket boundaries of Row.WaitCounts. A wait below the first counts as an immediate start.
var WaitBounds = []time.Duration{
	time.Second, 10 * time.Second, time.Minute, 10 * time.Minute, time.Hour, 6 * time.Hour, 24 * time.Hour,
}

// Spread summarizes a distribution. The values are in seconds, except for slowdowns.
type Spread struct {
	Mean float64 `json:"mean"`
	P50  float64 `json:"p50"`
	P99  float64 `json:"p99"`
	Max  float64 `json:"max"`
}

// Widest holds the worst wait and delay of the accepted gangs with the most GPUs.
type Widest struct {
	GPUs  int     `json:"gpus"`
	Gangs int     `json:"gangs"`
	Wait  float64 `json:"worst_wait_s"`
	Delay float64 `json:"worst_delay_s"`
}

// slowdownFloor is the minimum run time in the bounded slowdown. The slowdown of a shorter run is not meaningful.
const slowdownFloor = 10 * time.Second

// New returns the report for one simulation of a scenario.
func New(policy string, s *config.Scenario, lives []sim.Life, sum *sim.Summary, took time.Duration) Report {
	r := Report{
		Policy: policy, Utilization: float64(sum.Utilization), Preemptions: sum.Preemptions, Moves: sum.Moves,
		MakespanSeconds: time.Duration(sum.Makespan).Seconds(), TookSeconds: took.Seconds(),
	}
	if g := sum.GPUSeconds; g.Capacity > 0 {
		r.Goodput = g.Goodput() / float64(g.Capacity)
	}
	results := resultsOf(s, lives)
	r.All = rowOf("all", results)
	if held := float64(sum.Utilization * sum.GPUSeconds.Capacity); held > 0 {
		r.WorkPerGPUHour = r.All.Work / held
	}
	for _, t := range s.Rules.Tiers {
		r.ByTier = addRow(r.ByTier, t.Name, results, func(result gangResult) bool { return result.Gang.Spec.Tier == t.Name })
	}
	for i, row := range r.ByTier {
		r.ByTier[i].TargetMet = (*float64)(sum.PerTier[row.Class].TargetMet)
	}
	for _, c := range sizeClasses {
		r.BySize = addRow(r.BySize, c.String(), results, func(result gangResult) bool { g := result.Gang.Spec.GPUs; return c.from <= g && g <= c.to })
	}
	r.ByOrganization = organizationRows(s, results)
	r.Widest = widestOf(results)
	return r
}

func organizationRows(s *config.Scenario, results []gangResult) (rows []Row) {
	for _, o := range s.Rules.Organizations {
		var all []gangResult
		var tenantRows []Row
		for _, t := range s.Rules.Tenants {
			if t.Organization != o.Name {
				continue
			}
			if tenantResults := slices.DeleteFunc(slices.Clone(results), func(result gangResult) bool { return result.Gang.Spec.Tenant != t.Name }); len(tenantResults) > 0 {
				all = append(all, tenantResults...)
				tenantRows = append(tenantRows, rowOf(o.Name+"/"+t.Name, tenantResults))
			}
		}
		if len(all) > 0 {
			rows = append(append(rows, rowOf(o.Name, all)), tenantRows...)
		}
	}
	return rows
}

// gangResult is the Life of a gang that arrived, with its derived metrics.
type gangResult struct {
	sim.Life
	delay, wait, slowdown float64
}

func resultsOf(s *config.Scenario, lives []sim.Life) []gangResult {
	speeds := newClusterSpeeds(s)
	out := make([]gangResult, 0, len(lives))
	for _, l := range lives {
		if !l.Arrived {
			continue
		}
		result := gangResult{Life: l}
		if !l.Rejected {
			ideal := speeds.idealRunTime(l.Gang)
			turnaround := l.Ended - l.Gang.At
			result.delay = max(turnaround-ideal, 0).Seconds()
			result.wait = l.Waited.Seconds()
			result.slowdown = max(turnaround.Seconds()/max(ideal, slowdownFloor).Seconds(), 1)
		}
		out = append(out, result)
	}
	return out
}

// addRow appends a row for the results that match, unless there are none.
func addRow(rows []Row, class string, results []gangResult, matches func(gangResult) bool) []Row {
	var matching []gangResult
	for _, result := range results {
		if matches(result) {
			matching = append(matching, result)
		}
	}
	if len(matching) == 0 {
		return rows
	}
	return append(rows, rowOf(class, matching))
}

func rowOf(class string, results []gangResult) Row {
	r := Row{Class: class, WaitCounts: make([]int, len(WaitBounds)+1)}
	var delays, waits, slowdowns, firstSteps []float64
	for _, result := range results {
		if result.Rejected {
			r.Rejected++
			continue
		}
		r.Gangs++
		r.Starts += result.Attempts
		r.WarmStarts += result.WarmStarts
		r.Wakes += result.Wakes
		firstSteps = append(firstSteps, (result.FirstStep - result.Gang.At).Seconds())
		waits = append(waits, result.wait)
		r.WaitCounts[waitBucket(result.Waited)]++
		switch result.Outcome {
		case sim.Failed, sim.Cancelled:
			r.Failed++
		default:
			delays = append(delays, result.delay)
			slowdowns = append(slowdowns, result.slowdown)
		}
		if result.Outcome == "" {
			r.Unfinished++
		}
		r.Lost += result.Lost
		r.Loading += result.Loading
		r.Held += result.Held
		r.Work += result.Work
		if result.Gang.Deadline > 0 {
			r.Deadlines++
		}
		if result.MissedDeadline {
			r.DeadlinesMissed++
		}
	}
	r.Delay = SpreadOf(delays)
	r.Wait = SpreadOf(waits)
	r.Slowdown = SpreadOf(slowdowns)
	r.FirstStep = SpreadOf(firstSteps)
	r.WarmShare = float64(r.WarmStarts) / float64(max(r.Starts, 1))
	return r
}

// waitBucket returns the index in Row.WaitCounts for a wait.
func waitBucket(waited time.Duration) int {
	i := slices.IndexFunc(WaitBounds, func(bound time.Duration) bool { return waited < bound })
	if i < 0 {
		return len(WaitBounds)
	}
	return i
}

// SpreadOf summarizes values, and sorts them.
func SpreadOf(values []float64) Spread {
	if len(values) == 0 {
		return Spread{}
	}
	slices.Sort(values)
	sum := 0.0
	for _, v := range values {
		sum += v
	}
	quantile := func(share float64) float64 { return values[max(int(math.Ceil(share*float64(len(values)))), 1)-1] }
	return Spread{Mean: sum / float64(len(values)), P50: quantile(0.5), P99: quantile(0.99), Max: values[len(values)-1]}
}

func widestOf(results []gangResult) Widest {
	var w Widest
	for _, result := range results {
		gpus := result.Gang.Spec.GPUs
		if result.Rejected || gpus < w.GPUs {
			continue
		}
		if gpus > w.GPUs {
			w = Widest{GPUs: gpus}
		}
		w.Gangs++
		w.Wait = max(w.Wait, result.wait)
		w.Delay = max(w.Delay, result.delay)
	}
	return w
}

// sizeClasses lists the size classes of the report, in GPUs.
var sizeClasses = []sizeClass{{1, 1}, {2, 7}, {8, 8}, {9, 16}, {17, 64}, {65, math.MaxInt}}

type sizeClass struct{ from, to int }

func (c sizeClass) String() string {
	switch {
	case c.from == 1 && c.to == 1:
		return "1 GPU"
	case c.from == c.to:
		return fmt.Sprintf("%d GPUs", c.from)
	case c.to == math.MaxInt:
		return fmt.Sprintf("%d GPUs and more", c.from)
	}
	return fmt.Sprintf("%d-%d GPUs", c.from, c.to)
}
