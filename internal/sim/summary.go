package sim

import (
	"math"
	"slices"
	"time"

	"github.com/gangd/gangd/internal/scheduler"
)

// Summary holds the totals of a simulation.
type Summary struct {
	GPUSeconds  GPUSeconds `json:"gpu_seconds"`
	Utilization Amount     `json:"utilization"` // the allocated fraction of the capacity
	// Preemptions counts the attempts that were stopped for another gang or moved. Moves counts only the moved ones.
	Preemptions int                      `json:"preemptions"`
	Moves       int                      `json:"moves,omitempty"`
	PerTenant   map[string]TenantSummary `json:"per_tenant"`
	PerTier     map[string]TierSummary   `json:"per_tier"`
	// PerOrganization has the totals of the declared organizations that had gangs.
	PerOrganization map[string]TenantSummary `json:"per_organization,omitempty"`
	// Makespan is when the last gang ended, or the end of the simulation if some gangs had not ended.
	Makespan Seconds `json:"makespan"`
	// Deadlines is nil if no gang has a deadline.
	Deadlines *DeadlineSummary `json:"deadlines,omitempty"`
	// Downloads is empty without a weights block.
	Downloads []DownloadSummary `json:"downloads,omitempty"`
}

// DeadlineSummary counts the accepted gangs that have a deadline, and those that missed it.
type DeadlineSummary struct {
	Gangs  int `json:"gangs"`
	Missed int `json:"missed"`
}

// GPUSeconds breaks down GPU time by category. The allocated time is the sum of Useful, Lost, Wasted, Loading and Saving.
type GPUSeconds struct {
	// Capacity is the time of GPUs that were allocated, or were healthy and not drained.
	Capacity Amount `json:"capacity"`
	// Useful is run time that counted. Lost is run time that had to be repeated. Wasted is the run time of gangs that
	// failed or were cancelled.
	Useful Amount `json:"useful"`
	Lost   Amount `json:"lost"`
	Wasted Amount `json:"wasted"`
	// Loading is the time spent loading weights and checkpoints. Saving is the time spent paused for checkpoints.
	Loading Amount `json:"loading"`
	Saving  Amount `json:"saving"`
	// IdleWhilePending is the time for which usable GPUs were idle while any gang was pending.
	IdleWhilePending Amount `json:"idle_while_pending"`
}

// Goodput returns the time that gangs spent running, less work that must be repeated. As in an agent's gauge, the run
// time of failed gangs counts, and the last save of a stopping gang does not.
func (g GPUSeconds) Goodput() float64 { return float64(g.Useful + g.Wasted) }

// waits summarizes the times from submission to the first start. The fields are nil if no gang started.
type waits struct {
	mean, p50, p99 *Seconds
}

// TenantSummary holds the GPU time of a tenant or organization, and the waits of its gangs.
type TenantSummary struct {
	GPUSeconds Amount   `json:"gpu_seconds"`
	MeanWait   *Seconds `json:"mean_wait"`
	P99Wait    *Seconds `json:"p99_wait"`
	// Organization is set only for a tenant that has one.
	Organization string `json:"organization,omitempty"`
}

// TierSummary holds the waits of a tier's gangs.
type TierSummary struct {
	// Gangs counts the gangs that were not rejected, and Started counts those that started.
	Gangs    int      `json:"gangs"`
	Started  int      `json:"started"`
	MeanWait *Seconds `json:"mean_wait"`
	P50Wait  *Seconds `json:"p50_wait"`
	P99Wait  *Seconds `json:"p99_wait"`
	// TargetMet is the share of the gangs that reached their first step, after any
	// loading, within the tier's target_wait. It is nil without a target or gangs.
	TargetMet *Amount `json:"target_met"`
}

// account totals GPU time by category, in GPU-seconds.
type account struct {
	// capacity and idle are the current numbers of GPUs.
	capacity, idle int

	capacitySeconds, idleSeconds          float64
	useful, lost, wasted, loading, saving float64
	preemptions, moves                    int
	arrivals                              uint64
}

// advance accounts for the capacity and the idle GPUs over an elapsed time.
func (acct *account) advance(d time.Duration, pending bool) {
	acct.capacitySeconds += float64(acct.capacity) * d.Seconds()
	if pending {
		acct.idleSeconds += float64(acct.idle) * d.Seconds()
	}
}

// charge accounts for an attempt that has ended, or is still running at the end of the simulation. usefulTime is the
// useful part of its run time.
func (acct *account) charge(a *attempt, now, usefulTime time.Duration) {
	gpus := float64(a.gpus)
	held := now - a.startedAt
	if a.job.firstStep == nil && a.readyAt <= now {
		a.job.firstStep = new(a.readyAt)
	}
	acct.useful += gpus * usefulTime.Seconds()
	acct.lost += gpus * (a.runTime - usefulTime).Seconds()
	acct.saving += gpus * a.pausedFor.Seconds()
	acct.loading += gpus * (held - a.runTime - a.pausedFor).Seconds()
	a.job.lostGPUSeconds += gpus * (a.runTime - usefulTime).Seconds()
	a.job.loadingGPUSeconds += gpus * (held - a.runTime - a.pausedFor).Seconds()
	a.job.usefulGPUSeconds += gpus * usefulTime.Seconds()
	a.job.heldGPUSeconds += gpus * held.Seconds()
}

// summary charges the attempts that are still running, and returns the totals.
func (w *world) summary() *Summary {
	makespan := time.Duration(0)
	for _, j := range slices.Concat(w.jobList, w.warmups.jobs) {
		if j.attempt != nil {
			j.attempt.updateProgress(w.now)
			w.account.charge(j.attempt, w.now, j.attempt.runTime)
		}
		if !j.Spec.Warmup {
			makespan = max(makespan, j.ended)
		}
	}
	if w.unfinished > 0 {
		makespan = w.now
	}
	acct := &w.account
	s := &Summary{
		Deadlines: w.deadlines(), Downloads: w.downloads.summary(),
		GPUSeconds: GPUSeconds{
			Capacity: Amount(acct.capacitySeconds), Useful: Amount(acct.useful), Lost: Amount(acct.lost), Wasted: Amount(acct.wasted),
			Loading: Amount(acct.loading), Saving: Amount(acct.saving), IdleWhilePending: Amount(acct.idleSeconds),
		},
		Preemptions: acct.preemptions, Moves: acct.moves,
		PerTenant: make(map[string]TenantSummary), PerTier: make(map[string]TierSummary),
		Makespan: Seconds(makespan),
	}
	if acct.capacitySeconds > 0 {
		s.Utilization = Amount((acct.useful + acct.lost + acct.wasted + acct.loading + acct.saving) / acct.capacitySeconds)
	}
	tenants, tiers := make(map[string][]*job), make(map[string][]*job)
	for _, j := range w.jobList {
		if j.stage != notArrived {
			tenants[j.Spec.Tenant] = append(tenants[j.Spec.Tenant], j)
			tiers[j.Spec.Tier] = append(tiers[j.Spec.Tier], j)
		}
	}
	for _, j := range w.warmups.jobs {
		tenants[j.Spec.Tenant] = append(tenants[j.Spec.Tenant], j)
	}
	for name, jobs := range tenants {
		s.PerTenant[name] = summarizeTenant(jobs)
	}
	s.addOrganizations(w.scenario.Rules.Tenants, tenants)
	for _, t := range w.scenario.Rules.Tiers {
		if jobs, ok := tiers[t.Name]; ok {
			s.PerTier[t.Name] = summarizeTier(t, jobs)
		}
	}
	return s
}

func (s *Summary) addOrganizations(tenants []scheduler.Tenant, byTenant map[string][]*job) {
	jobs := make(map[string][]*job)
	for _, t := range tenants {
		if row, active := s.PerTenant[t.Name]; active && t.Organization != "" {
			row.Organization = t.Organization
			s.PerTenant[t.Name] = row
			jobs[t.Organization] = append(jobs[t.Organization], byTenant[t.Name]...)
		}
	}
	if len(jobs) > 0 {
		s.PerOrganization = make(map[string]TenantSummary)
	}
	for name, all := range jobs {
		s.PerOrganization[name] = summarizeTenant(all)
	}
}

func (w *world) deadlines() *DeadlineSummary {
	var d DeadlineSummary
	for _, j := range w.jobList {
		if j.hasDeadline() {
			d.Gangs++
		}
		if w.missedDeadline(j) {
			d.Missed++
		}
	}
	if d.Gangs == 0 {
		return nil
	}
	return &d
}

func summarizeTenant(jobs []*job) TenantSummary {
	var t TenantSummary
	for _, j := range jobs {
		t.GPUSeconds += Amount(j.heldGPUSeconds)
	}
	w := waitsOf(jobs)
	t.MeanWait = w.mean
	t.P99Wait = w.p99
	return t
}

func summarizeTier(tier scheduler.Tier, jobs []*job) TierSummary {
	var t TierSummary
	met := 0
	for _, j := range jobs {
		if j.rejected {
			continue
		}
		t.Gangs++
		if j.attempts > 0 {
			t.Started++
		}
		if j.firstStep != nil && *j.firstStep-j.At <= tier.TargetWait {
			met++
		}
	}
	if tier.TargetWait > 0 && t.Gangs > 0 {
		share := Amount(float64(met) / float64(t.Gangs))
		t.TargetMet = &share
	}
	w := waitsOf(jobs)
	t.MeanWait = w.mean
	t.P50Wait = w.p50
	t.P99Wait = w.p99
	return t
}

func waitsOf(jobs []*job) waits {
	var all []time.Duration
	sum := 0.0
	for _, j := range jobs {
		if j.attempts > 0 {
			all = append(all, j.began-j.At)
			sum += (j.began - j.At).Seconds()
		}
	}
	if len(all) == 0 {
		return waits{}
	}
	slices.Sort(all)
	mean := Seconds(sum / float64(len(all)) * float64(time.Second))
	return waits{&mean, percentile(all, 50), percentile(all, 99)}
}

// percentile returns the pth percentile by the nearest-rank method.
func percentile(sorted []time.Duration, p int) *Seconds {
	rank := int(math.Ceil(float64(p) / 100 * float64(len(sorted))))
	v := Seconds(sorted[max(rank, 1)-1])
	return &v
}
