package client

import "encoding/json"

// VideoStatus is a video's state in OpenAI's API. The set is closed, because
// OpenAI's SDKs stop polling at a status that they do not know.
type VideoStatus string

// The statuses. VideoFailed covers every outcome except success.
const (
	VideoQueued     VideoStatus = "queued"
	VideoInProgress VideoStatus = "in_progress"
	VideoCompleted  VideoStatus = "completed"
	VideoFailed     VideoStatus = "failed"
)

// Terminal reports whether the status is final.
func (s VideoStatus) Terminal() bool { return s == VideoCompleted || s == VideoFailed }

// VideoStage is a video's state in more detail than VideoStatus.
type VideoStage string

// The stages. StageSucceeded and those after it are terminal.
const (
	StageQueued     VideoStage = "queued"
	StageModerating VideoStage = "moderating"
	StageScheduled  VideoStage = "scheduled"
	StageRunning    VideoStage = "running"
	StageValidating VideoStage = "validating"
	StagePublishing VideoStage = "publishing"
	StageSucceeded  VideoStage = "succeeded"
	StageFailed     VideoStage = "failed"
	StageCancelled  VideoStage = "cancelled"
	StageRejected   VideoStage = "rejected"
	StageExpired    VideoStage = "expired"
)

// Video is a video in OpenAI's format. The fields after Error are extensions.
type Video struct {
	ID          string      `json:"id" jsonschema:"Video ID"`
	Object      string      `json:"object" jsonschema:"Always video"`
	Status      VideoStatus `json:"status" jsonschema:"OpenAI-compatible status, which is failed for every outcome except success; see stage for more detail"`
	Progress    int         `json:"progress" jsonschema:"Percent complete; never decreases"`
	CreatedAt   int64       `json:"created_at" jsonschema:"Unix seconds, like the other top-level timestamps"`
	CompletedAt *int64      `json:"completed_at" jsonschema:"When the video succeeded; otherwise null"`
	ExpiresAt   *int64      `json:"expires_at" jsonschema:"When the files will be deleted; null if they do not expire. Afterwards the video stays completed, without urls or links"`
	Model       string      `json:"model" jsonschema:"Requested model or alias"`
	Prompt      string      `json:"prompt" jsonschema:"The prompt"`
	Seconds     string      `json:"seconds" jsonschema:"Duration in seconds"`
	Size        string      `json:"size" jsonschema:"Resolution, such as 1280x720"`
	RemixedFrom *string     `json:"remixed_from_video_id" jsonschema:"The original of a remix"`
	Error       *VideoError `json:"error" jsonschema:"Why the video failed"`

	Stage         VideoStage        `json:"stage" jsonschema:"Current lifecycle stage"`
	Outcome       *VideoStage       `json:"outcome" jsonschema:"Terminal stage; null until the video finishes"`
	Reason        string            `json:"reason,omitempty" jsonschema:"Why the video is pending, as fixed text for end users that names no other tenant, gang or node"`
	QueuePosition int               `json:"queue_position,omitempty" jsonschema:"Position in the GPU queue, starting at 1. It can rise, and is absent once the video has GPUs"`
	ExpectedStart int64             `json:"expected_start_at,omitempty" jsonschema:"When rendering should begin or continue, after any model load. Absent while it renders, or if the wait has no known end"`
	ExpectedEnd   int64             `json:"expected_end_at,omitempty" jsonschema:"When rendering should end. During validation, when that should end"`
	Step          int               `json:"step,omitempty" jsonschema:"Denoising steps completed"`
	Steps         int               `json:"steps,omitempty" jsonschema:"Total steps"`
	Attempt       int               `json:"attempt,omitempty" jsonschema:"Attempt number, starting at 1. A retry resumes from the last checkpoint"`
	GPUs          int               `json:"gpus" jsonschema:"Number of GPUs"`
	GPUSeconds    float64           `json:"gpu_seconds" jsonschema:"GPU time used so far"`
	Cost          Amount            `json:"cost" jsonschema:"Amount charged; zero for a failed video"`
	Version       string            `json:"version,omitempty" jsonschema:"The model and version that make the video, as NAME@VERSION, which a request can send as model. Only the name if the model has no pushed weights"`
	ModelVersion  string            `json:"model_version" jsonschema:"Only the model's name from version"`
	Weights       string            `json:"weights,omitempty" jsonschema:"The same version under its name in the model registry"`
	Seed          int64             `json:"seed" jsonschema:"The requested seed, or the random one that was chosen. Negative from 2^63 on; prefer seed_string"`
	IgnoredFields []string          `json:"ignored_fields,omitempty" jsonschema:"Request fields that have no effect, because the model does not accept them. A remix also lists those of its original. A list of over 1 KiB ends with ..."`
	Tier          string            `json:"tier" jsonschema:"Service tier"`
	Tenant        string            `json:"tenant" jsonschema:"Tenant name"`
	Gang          string            `json:"gang,omitempty" jsonschema:"ID of the gang that generates the video"`
	Metadata      map[string]string `json:"metadata,omitempty" jsonschema:"Key-value pairs from the request"`
	Moderation    []Verdict         `json:"moderation,omitempty" jsonschema:"Moderation results for the input and output"`
	Links         map[string]string `json:"links,omitempty" jsonschema:"Signed paths of the video, thumbnail and spritesheet; valid for one hour without a token"`

	URLs           map[string]string          `json:"urls,omitempty" jsonschema:"Absolute URLs of the same files as links; they may lead to the blob store"`
	URLsExpireAt   int64                      `json:"urls_expire_at,omitempty" jsonschema:"When the URLs stop working; retrieve the video again for new ones"`
	SeedString     string                     `json:"seed_string,omitempty" jsonschema:"The seed in decimal, for languages that round large integers"`
	Frames         int                        `json:"num_frames,omitempty" jsonschema:"Number of frames"`
	FPS            int                        `json:"fps,omitempty" jsonschema:"Frames per second"`
	Inputs         map[string]json.RawMessage `json:"inputs,omitempty" jsonschema:"Values of the model's inputs, including defaults; images are left out"`
	DeadlineAt     int64                      `json:"deadline_at,omitempty" jsonschema:"When the video expires if it is unfinished"`
	DeadlineAtRisk bool                       `json:"deadline_at_risk,omitempty" jsonschema:"The video is not expected to finish before deadline_at"`

	ExpectedReady    int64          `json:"expected_ready_at,omitempty" jsonschema:"When the video should be completed, after validation"`
	FramesClassified *bool          `json:"frames_classified,omitempty" jsonschema:"Whether a classifier saw the frames of a completed video. Sound is never moderated"`
	Warnings         []VideoWarning `json:"warnings,omitempty" jsonschema:"Parts of the request that were not used, and doubts about a video that passed validation"`
}

// VideoWarning names a part of the request that a completed video lacks, or a doubt about it.
type VideoWarning struct {
	Code    string `json:"code" jsonschema:"prompt_truncated, input_ignored, generation_warning, mostly_black, mostly_still, unplayable or sparse_samples"`
	Message string `json:"message" jsonschema:"A sentence that is safe to show to customers"`
}

// VideoError says why a video failed.
type VideoError struct {
	Code    string `json:"code" jsonschema:"Video error code"`
	Message string `json:"message" jsonschema:"A fixed sentence for each code, safe to show to customers"`
	Cause   string `json:"cause,omitempty" jsonschema:"Only for operators. It can name nodes, paths and addresses"`
}

// Verdict is the result of one moderation check.
type Verdict struct {
	Stage      string             `json:"stage" jsonschema:"input or output"`
	At         int64              `json:"at" jsonschema:"Unix milliseconds"`
	Flagged    bool               `json:"flagged" jsonschema:"The content was rejected"`
	Categories []string           `json:"categories,omitempty" jsonschema:"Categories for which it was flagged"`
	Scores     map[string]float64 `json:"scores,omitempty" jsonschema:"The classifier's score for each category"`
	Image      bool               `json:"image,omitempty" jsonschema:"The image was flagged, not the text"`
	Policy     string             `json:"policy,omitempty" jsonschema:"Version of the moderation policy"`
	SHA256     string             `json:"sha256,omitempty" jsonschema:"Hash of the output file that was checked"`
	Frames     int                `json:"frames,omitempty" jsonschema:"Number of frames that the classifier saw"`
}

// VideoList is a page of videos.
type VideoList struct {
	Object     string     `json:"object" jsonschema:"Always list"`
	Data       []Video    `json:"data" jsonschema:"The videos"`
	FirstID    *string    `json:"first_id" jsonschema:"ID of the first video of the page"`
	LastID     *string    `json:"last_id" jsonschema:"ID of the last video of the page"`
	HasMore    bool       `json:"has_more" jsonschema:"If true, pass last_id as after to get the next page"`
	Incomplete Incomplete `json:"incomplete,omitempty" jsonschema:"Why archived videos may be missing: archive_unavailable or archive_indexing"`
}
