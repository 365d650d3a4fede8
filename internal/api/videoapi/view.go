package videoapi

import (
	"cmp"
	"net/http"
	"strconv"

	"github.com/gangd/gangd/gangd/client"
	"github.com/gangd/gangd/internal/video"
)

// Deleted is the response to a deletion.
type Deleted struct {
	ID      string `json:"id" jsonschema:"ID of the deleted object"`
	Object  string `json:"object" jsonschema:"video.deleted or webhook.deleted"`
	Deleted bool   `json:"deleted" jsonschema:"Always true"`
}

func (s *API) amount(m video.Money) client.Amount {
	return client.Amount{Amount: m.String(), Currency: s.videos.Currency()}
}

// videoView converts a video and its wait to the API type.
func (s *API) videoView(r *http.Request, v *video.View, w video.Wait) client.Video {
	out := client.Video{
		ID: string(v.ID), Object: "video", Status: client.VideoStatus(v.Status()), Progress: v.Progress, CreatedAt: v.Accepted / 1000,
		Model: cmp.Or(v.Request.Model, v.Plan.Model), Prompt: v.Request.Prompt, Seconds: strconv.Itoa(v.Plan.Seconds), Size: v.Plan.Size, Seed: v.Seed,
		Stage: client.VideoStage(v.State), Step: v.Step, Steps: v.Steps, Attempt: v.Attempt, GPUs: v.Plan.GPUs, GPUSeconds: float64(v.GPUMillis) / 1000,
		Cost: s.amount(v.Cost), ModelVersion: v.Plan.Model, Tier: v.Plan.Tier, Tenant: v.Tenant, Metadata: v.Request.Metadata,
		Version: v.Plan.PinnedModel(), Weights: v.Plan.Gang.Pins.String(),
		SeedString: v.SeedString(), Frames: v.Plan.Frames, FPS: v.Plan.FPS, Inputs: v.InputValues(), IgnoredFields: v.Request.Ignored,
	}
	for _, verdict := range v.Verdicts {
		out.Moderation = append(out.Moderation, client.Verdict(verdict))
	}
	if v.Request.Remixes != "" {
		out.RemixedFrom = new(string(v.Request.Remixes))
	}
	if v.State.Terminal() {
		out.Outcome = new(out.Stage)
		out.Error = failureView(r, v.Failure)
	}
	if v.State == video.Succeeded {
		out.CompletedAt = optionalUnixSeconds(v.Ended)
		out.ExpiresAt = optionalUnixSeconds(v.Expires)
		out.FramesClassified = new(v.FramesClassified())
		for _, warning := range v.Warnings {
			out.Warnings = append(out.Warnings, client.VideoWarning(warning))
		}
		s.addLinks(r, v, &out)
	}
	if v.Submitted {
		out.Gang = string(v.GangID())
	}
	if v.Target != "" {
		out.Reason = "stopping (" + string(v.Target) + "): waiting for its processes to exit"
	}
	addWait(&out, v, w)
	return out
}

func optionalUnixSeconds(millis int64) *int64 {
	if millis == 0 {
		return nil
	}
	millis /= 1000
	return &millis
}
