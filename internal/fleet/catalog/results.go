package catalog

import "maps"

// Results counts how the requests for one version have ended since a rollout began. A request is a video or another
// gang. A video that is rendered on both versions counts for each.
type Results struct {
	Succeeded int64 `json:"succeeded,omitempty"`
	// Failed counts the failed requests by cause. For a video, the cause is its error code.
	Failed map[string]int64 `json:"failed,omitempty"`
	// Blocked counts the videos whose frames moderation rejected. They are not in Failed.
	Blocked int64 `json:"blocked,omitempty"`
	// RenderedAgain counts the requests in Failed and Blocked that were then given to the current version.
	RenderedAgain int64 `json:"rendered_again,omitempty"`
	// Videos, Steps and Runs time the successful requests, each in one of the Units.
	Videos Timing `json:"videos,omitzero"`
	Steps  Timing `json:"steps,omitzero"`
	Runs   Timing `json:"runs,omitzero"`
}

// Timing is an amount of work, and the GPU time that it took without loading.
type Timing struct {
	Work      float64 `json:"work"`
	GPUMillis int64   `json:"gpu_ms"`
}

// Plus returns the sum of two timings.
func (t Timing) Plus(o Timing) Timing {
	return Timing{Work: t.Work + o.Work, GPUMillis: t.GPUMillis + o.GPUMillis}
}

// Plus returns the sum of two results. The sum shares no memory with them.
func (r Results) Plus(o Results) Results {
	sum := Results{
		Succeeded:     r.Succeeded + o.Succeeded,
		Failed:        maps.Clone(r.Failed),
		Blocked:       r.Blocked + o.Blocked,
		RenderedAgain: r.RenderedAgain + o.RenderedAgain,
		Videos:        r.Videos.Plus(o.Videos),
		Steps:         r.Steps.Plus(o.Steps),
		Runs:          r.Runs.Plus(o.Runs),
	}
	for cause, count := range o.Failed {
		if sum.Failed == nil {
			sum.Failed = make(map[string]int64)
		}
		sum.Failed[cause] += count
	}
	return sum
}
