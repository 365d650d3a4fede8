package trace

import (
	"fmt"
	"slices"
	"time"
)

// unfinishedShare is the warning threshold for skipped unfinished jobs, as a share of the trace's GPU time.
const unfinishedShare = 0.05

// gpuTime compares the load that is simulated with the load that the file records.
type gpuTime struct {
	// recorded is the GPU-seconds of the jobs that were read. added is the GPU-seconds that rounding up to whole GPUs adds.
	recorded, added float64
	// last is the latest time in the trace.
	last time.Duration
	// unfinished counts the skipped jobs that may have been running when the trace ended.
	unfinished int
	// unfinishedGPUs sums the GPUs of the unfinished jobs. unfinishedStarts sums their GPUs multiplied by their start
	// time in seconds.
	unfinishedGPUs, unfinishedStarts float64
}

// countJob adds the current row's job to r.gpuTime. gpus is the job's request before rounding.
func (r *reader) countJob(j *Job, gpus float64) {
	t := &r.gpuTime
	t.recorded += gpus * j.Duration.Seconds()
	t.added += (float64(j.GPUs) - gpus) * j.Duration.Seconds()
	start, _ := r.instant(ColumnStart, skipNoRun) // the start is optional if there is a duration
	t.last = max(t.last, max(j.At, start)+j.Duration)
}

// countUnfinished adds the current row, which has no run time, to r.gpuTime if its job may have been running when the
// trace ended.
func (r *reader) countUnfinished(start time.Duration, gpus float64) {
	end := ColumnDuration
	if r.has(ColumnEnd) {
		end = ColumnEnd
	}
	if r.swf || !isMissing(r.text(end)) { // SWF omits the run time of jobs that were cancelled in the queue
		return
	}
	if r.has(ColumnStart) {
		var err error
		start, err = r.instant(ColumnStart, skipNoRun)
		if err != nil {
			return
		}
	}
	t := &r.gpuTime
	t.unfinished++
	t.unfinishedGPUs += gpus
	t.unfinishedStarts += gpus * start.Seconds()
	t.last = max(t.last, start)
}

func (t *gpuTime) warnings() (out []string) {
	if t.added > 0 {
		out = append(out, fmt.Sprintf("Warning: gangd allocates whole GPUs. Rounding up fractional GPUs adds %.1f%% to the trace's GPU time.",
			100*t.added/t.recorded))
	}
	skipped := t.unfinishedGPUs*t.last.Seconds() - t.unfinishedStarts
	if share := skipped / (skipped + t.recorded); share >= unfinishedShare {
		out = append(out, fmt.Sprintf("Warning: skipped unfinished jobs (%d) hold up to %.0f%% of the trace's GPU time, so waits may be too short. "+
			"To include them, fill in their end or duration.", t.unfinished, 100*share))
	}
	return out
}

// tenantWarning returns a warning if no job has a tenant. The warning suggests a column to map, if the file has a likely one.
func (h *header) tenantWarning(jobs []Job) []string {
	if len(jobs) == 0 || slices.ContainsFunc(jobs, func(j Job) bool { return j.Tenant != "" }) {
		return nil
	}
	const effect = ", so all jobs have one tenant and fair share has no effect. "
	if h.has(ColumnTenant) {
		return []string{"Warning: the tenant column is empty" + effect + "Map another with -column tenant=TITLE."}
	}
	title := "TITLE"
	for _, alias := range slices.Backward(aliases[ColumnTenant]) {
		if slices.Contains(h.folded, alias) {
			title = alias
		}
	}
	return []string{"Warning: no tenant column" + effect + "Map one with -column tenant=" + title + "."}
}

// EstimateWarning returns a warning if some jobs have no estimate, because the scheduler then gets their true run time.
func (t *Trace) EstimateWarning() []string {
	missing := 0
	for i := range t.Jobs {
		if t.Jobs[i].Estimate <= 0 {
			missing++
		}
	}
	if missing == 0 {
		return nil
	}
	return []string{fmt.Sprintf("Warning: jobs without an estimate (%d) are scheduled by their true run time, so waits may be too short. "+
		"Compare with -estimates none or class-median.", missing)}
}
