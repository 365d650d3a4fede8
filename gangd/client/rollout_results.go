package client

// RolloutResults compares how the requests for a rollout's two versions have ended since the rollout began. A request
// is a video or another gang.
type RolloutResults struct {
	Current   VersionResults `json:"current" jsonschema:"Requests for the current version"`
	Candidate VersionResults `json:"candidate" jsonschema:"Requests for the candidate"`
	Times     []WorkTime     `json:"times,omitempty" jsonschema:"One entry for each unit of work that has been measured"`
}

// VersionResults counts the requests that have ended on one version. A video that was rendered on both counts for each.
type VersionResults struct {
	Requests      int64            `json:"requests" jsonschema:"Sum of succeeded, failed and blocked. Cancelled and unfinished requests do not count"`
	Succeeded     int64            `json:"succeeded" jsonschema:"Requests that succeeded"`
	Failed        int64            `json:"failed" jsonschema:"Requests that failed"`
	Causes        map[string]int64 `json:"causes,omitempty" jsonschema:"Failed requests by cause: a video's error code, or for another gang load_failed, program_failed, stalled, time_limit, invalid_request, infrastructure or not_started"`
	Blocked       int64            `json:"blocked" jsonschema:"Videos whose frames moderation rejected"`
	RenderedAgain int64            `json:"rendered_again" jsonschema:"Failed or blocked videos that were then given to the current version"`
}

// WorkTime is the mean GPU time of one unit of work in successful requests.
type WorkTime struct {
	Unit      string  `json:"unit" jsonschema:"megapixel_step (one step of one megapixel of one frame) for videos, step for gangs that report steps, or run"`
	Current   float64 `json:"current_gpu_seconds,omitempty" jsonschema:"On the current version, if it has been measured"`
	Candidate float64 `json:"candidate_gpu_seconds,omitempty" jsonschema:"On the candidate, if it has been measured"`
	Ratio     float64 `json:"ratio,omitempty" jsonschema:"The candidate's time divided by the current version's"`
}
