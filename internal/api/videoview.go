package api

import (
	"cmp"
	"strconv"

	"github.com/gangd/gangd/internal/gang"
	"github.com/gangd/gangd/internal/video"
)

// Status is a video's state in the words of OpenAI's API. There are no others: clients that poll give
// up at one that they do not know.
type Status string

// The statuses. What did not succeed has failed, whoever wanted it so.
const (
	StatusQueued     Status = "queued"
	StatusInProgress Status = "in_progress"
	StatusCompleted  Status = "completed"
	StatusFailed     Status = "failed"
)

// Video is one in the shape of OpenAI's API. What follows Error is gangd's own, which its clients
// ignore.
type Video struct {
	ID          video.ID  `json:"id"`
	Object      string    `json:"object" jsonschema:"Always video"`
	Status      Status    `json:"status" jsonschema:"OpenAI-compatible status; see stage for more detail"`
	Progress    int       `json:"progress" jsonschema:"Percent complete; never decreases"`
	CreatedAt   int64     `json:"created_at" jsonschema:"Unix seconds, like the other top-level timestamps"`
	CompletedAt *int64    `json:"completed_at"`
	ExpiresAt   *int64    `json:"expires_at" jsonschema:"When the files will be deleted; null if they do not expire"`
	Model       string    `json:"model" jsonschema:"Requested model or alias"`
	Prompt      string    `json:"prompt"`
	Seconds     string    `json:"seconds"`
	Size        string    `json:"size"`
	RemixedFrom *video.ID `json:"remixed_from_video_id"`
	Error       *Failure  `json:"error" jsonschema:"Why the video failed"`

	Stage         video.State       `json:"stage" jsonschema:"Current lifecycle stage"`
	Outcome       *video.State      `json:"outcome" jsonschema:"Terminal stage; null until the video finishes"`
	Reason        string            `json:"reason,omitempty" jsonschema:"Why the video is pending, as human-readable text"`
	QueuePosition int               `json:"queue_position,omitempty" jsonschema:"Position in the GPU queue, starting at 1"`
	ExpectedStart int64             `json:"expected_start_at,omitempty"`
	ExpectedEnd   int64             `json:"expected_end_at,omitempty"`
	Step          int               `json:"step,omitempty" jsonschema:"Denoising steps completed"`
	Steps         int               `json:"steps,omitempty"`
	Attempt       int               `json:"attempt,omitempty" jsonschema:"Attempt number, starting at 1. A retry resumes from the last checkpoint"`
	GPUs          int               `json:"gpus"`
	GPUSeconds    float64           `json:"gpu_seconds" jsonschema:"GPU time used so far"`
	Cost          Amount            `json:"cost" jsonschema:"Amount charged; zero for a failed video"`
	ModelVersion  string            `json:"model_version" jsonschema:"Model that the requested name resolved to on acceptance"`
	Tier          string            `json:"tier"`
	Tenant        string            `json:"tenant"`
	Gang          gang.ID           `json:"gang,omitempty" jsonschema:"ID of the gang that generates the video"`
	Metadata      map[string]string `json:"metadata,omitempty"`
	Moderation    []Verdict         `json:"moderation,omitempty" jsonschema:"Moderation results for the input and output"`
	Links         map[string]string `json:"links,omitempty" jsonschema:"Signed paths of the video, thumbnail and spritesheet; valid for one hour without a token"`
}

// Failure says why a video failed.
type Failure struct {
	Code    string `json:"code"`
	Message string `json:"message"`
}

func failureView(f video.Failure) Failure { return Failure{Code: f.Code, Message: f.Message} }

// Verdict is the result of one moderation check.
type Verdict struct {
	Stage      string             `json:"stage" jsonschema:"input or output"`
	At         int64              `json:"at" jsonschema:"Unix milliseconds"`
	Flagged    bool               `json:"flagged"`
	Categories []string           `json:"categories,omitempty"`
	Scores     map[string]float64 `json:"scores,omitempty"`
	Image      bool               `json:"image,omitempty" jsonschema:"The image was flagged, not the text"`
	Policy     string             `json:"policy,omitempty" jsonschema:"Version of the moderation policy"`
}

func verdictView(v video.Verdict) Verdict {
	return Verdict{Stage: v.Stage, At: v.At, Flagged: v.Flagged, Categories: v.Categories, Scores: v.Scores, Image: v.Image, Policy: v.Policy}
}

// Deleted says that something is no longer there.
type Deleted struct {
	ID      string `json:"id"`
	Object  string `json:"object"`
	Deleted bool   `json:"deleted"`
}

// Amount is a sum of money; its number is exact.
type Amount struct {
	Amount   string `json:"amount" jsonschema:"Decimal number, such as 0.1200"`
	Currency string `json:"currency"`
}

// VideoList is a page of videos.
type VideoList struct {
	Object  string    `json:"object"`
	Data    []Video   `json:"data"`
	FirstID *video.ID `json:"first_id"`
	LastID  *video.ID `json:"last_id"`
	HasMore bool      `json:"has_more" jsonschema:"If true, pass last_id as after to get the next page"`
}

// Estimate says what a video would take.
type Estimate struct {
	Object       string  `json:"object"`
	Model        string  `json:"model"`
	ModelVersion string  `json:"model_version"`
	GPUs         int     `json:"gpus"`
	RunSeconds   float64 `json:"run_seconds" jsonschema:"Expected run time, excluding time in the queue"`
	GPUSeconds   float64 `json:"gpu_seconds"`
	Cost         Amount  `json:"cost"`
}

func (s *Server) amount(m video.Money) Amount { return Amount{m.String(), s.videos.Currency()} }

// publicStatus is a state in the four words that clients know. What has begun stays so, also while
// its gang waits for GPUs again.
func publicStatus(v *video.View) Status {
	switch {
	case v.State == video.Succeeded:
		return StatusCompleted
	case v.State.Terminal():
		return StatusFailed
	case v.Started > 0:
		return StatusInProgress
	}
	return StatusQueued
}

// show is a video as its user sees it, with what is known of its gang.
func (s *Server) show(v *video.View, g *gang.Outlook) Video {
	out := Video{
		ID: v.ID, Object: "video", Status: publicStatus(v), Progress: v.Progress, CreatedAt: v.Accepted / 1000,
		Model: cmp.Or(v.Request.Model, v.Plan.Model), Prompt: v.Request.Prompt, Seconds: strconv.Itoa(v.Plan.Seconds), Size: v.Plan.Size,
		Stage: v.State, Step: v.Step, Steps: v.Steps, Attempt: v.Attempt, GPUs: v.Plan.GPUs, GPUSeconds: float64(v.GPUMillis) / 1000,
		Cost: s.amount(v.Cost), ModelVersion: v.Plan.Model, Tier: v.Plan.Tier, Tenant: v.Tenant, Metadata: v.Request.Metadata, Moderation: viewAll(v.Verdicts, verdictView),
	}
	if v.Request.Remixes != "" {
		out.RemixedFrom = &v.Request.Remixes
	}
	if v.State.Terminal() {
		out.Outcome, out.Error = &v.State, viewOptional(v.Failure, failureView)
	}
	if v.State == video.Succeeded {
		out.CompletedAt, out.ExpiresAt = seconds(v.Ended), seconds(v.Expires)
		if v.Files != nil {
			out.Links = s.links(v)
		}
	}
	if v.Submitted {
		out.Gang = v.ID.GangID()
	}
	if v.Target != "" {
		out.Reason = "stopping (" + string(v.Target) + "): waiting for its processes to exit"
	}
	if g != nil && !v.State.Terminal() {
		out.QueuePosition, out.ExpectedStart, out.ExpectedEnd = g.Position, g.Starts/1000, g.Ends/1000
		out.Reason, out.GPUs = cmp.Or(out.Reason, g.Reason), g.Size()
	}
	return out
}

func seconds(millis int64) *int64 {
	if millis == 0 {
		return nil
	}
	millis /= 1000
	return &millis
}

func (s *Server) links(v *video.View) map[string]string {
	out := make(map[string]string)
	for variant, a := range variants(v.Files) {
		if a == nil {
			continue
		}
		if link := s.link(v.ID, variant); link != "" {
			out[variant] = link
		}
	}
	return out
}

// variants are the files of a video by the names that clients ask for them.
func variants(f *video.Files) map[string]*gang.Artifact {
	return map[string]*gang.Artifact{"video": &f.Video, "thumbnail": f.Thumbnail, "spritesheet": f.Spritesheet}
}
