package videoapi

import (
	"cmp"
	"strconv"

	"github.com/gangd/gangd/gangd/client"
	"github.com/gangd/gangd/internal/gang"
	"github.com/gangd/gangd/internal/video"
)

// Deleted says that something is no longer there.
type Deleted struct {
	ID      string `json:"id"`
	Object  string `json:"object"`
	Deleted bool   `json:"deleted"`
}

func (s *API) amount(m video.Money) client.Amount {
	return client.Amount{Amount: m.String(), Currency: s.videos.Currency()}
}

// show is a video as its user sees it, with what is known of its gang.
func (s *API) show(v *video.View, g *gang.Outlook) client.Video {
	out := client.Video{
		ID: string(v.ID), Object: "video", Status: client.VideoStatus(v.Status()), Progress: v.Progress, CreatedAt: v.Accepted / 1000,
		Model: cmp.Or(v.Request.Model, v.Plan.Model), Prompt: v.Request.Prompt, Seconds: strconv.Itoa(v.Plan.Seconds), Size: v.Plan.Size, Seed: v.Seed,
		Stage: client.VideoStage(v.State), Step: v.Step, Steps: v.Steps, Attempt: v.Attempt, GPUs: v.Plan.GPUs, GPUSeconds: float64(v.GPUMillis) / 1000,
		Cost: s.amount(v.Cost), ModelVersion: v.Plan.Model, Tier: v.Plan.Tier, Tenant: v.Tenant, Metadata: v.Request.Metadata,
		Weights:    v.Plan.Gang.Pins.String(),
		SeedString: v.SeedString(), Frames: v.Plan.Frames, FPS: v.Plan.FrameRate(), Inputs: v.InputValues(),
	}
	for _, verdict := range v.Verdicts {
		out.Moderation = append(out.Moderation, client.Verdict(verdict))
	}
	if v.Request.Remixes != "" {
		out.RemixedFrom = new(string(v.Request.Remixes))
	}
	if v.State.Terminal() {
		out.Outcome = new(out.Stage)
		if v.Failure != nil {
			out.Error = new(client.VideoError(*v.Failure))
		}
	}
	if v.State == video.Succeeded {
		out.CompletedAt, out.ExpiresAt = seconds(v.Ended), seconds(v.Expires)
		if v.Files != nil {
			out.Links = s.links(v)
		}
	}
	if v.Submitted {
		out.Gang = string(v.ID.GangID())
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

func (s *API) links(v *video.View) map[string]string {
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
