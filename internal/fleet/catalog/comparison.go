package catalog

// The causes for which a gang fails, as keys of Results.Failed.
const (
	CauseLoadFailed     = "load_failed"     // a rank ended or timed out before the run began
	CauseProgramFailed  = "program_failed"  // the program crashed, or exited with an error
	CauseStalled        = "stalled"         // the ranks made no progress, or left their GPUs idle
	CauseTimeLimit      = "time_limit"      // the gang reached its max_run
	CauseInvalidRequest = "invalid_request" // the runner rejected the gang's parameters
	CauseInfrastructure = "infrastructure"  // a node, the template or a shared service failed
	CauseNotStarted     = "not_started"     // the gang failed in the queue, for example with its dependency
)

// The units of work.
const (
	UnitMegapixelStep = "megapixel_step" // one denoising step of one megapixel of one frame
	UnitStep          = "step"           // one step of a gang that reports steps
	UnitRun           = "run"            // one run of another gang
)

// Units lists the units of work, in the order in which they are shown.
var Units = []string{UnitMegapixelStep, UnitStep, UnitRun}

// Comparison holds the results of a rollout's two versions.
type Comparison struct {
	Current, Candidate Results
}

// Failures returns the number of failed requests.
func (r Results) Failures() (total int64) {
	for _, count := range r.Failed {
		total += count
	}
	return total
}

// Requests returns the number of requests that have ended.
func (r Results) Requests() int64 { return r.Succeeded + r.Failures() + r.Blocked }

// Timing returns the work that was measured in one of the Units.
func (r Results) Timing(unit string) Timing {
	switch unit {
	case UnitMegapixelStep:
		return r.Videos
	case UnitStep:
		return r.Steps
	}
	return r.Runs
}

// GPUSeconds returns the GPU time of all the work.
func (t Timing) GPUSeconds() float64 { return float64(t.GPUMillis) / 1000 }

// GPUSecondsEach returns the GPU time of one unit of work, or 0 without any work.
func (t Timing) GPUSecondsEach() float64 {
	if t.Work == 0 {
		return 0
	}
	return t.GPUSeconds() / t.Work
}
