package agent

import (
	"context"
	"fmt"
	"maps"
	"slices"
	"time"

	"github.com/gangd/gangd/gangd/client"
	"github.com/gangd/gangd/internal/gang"
	"github.com/gangd/gangd/internal/node/link"
	"github.com/gangd/gangd/internal/video"
	"github.com/gangd/gangd/internal/video/media"
	"github.com/gangd/gangd/internal/video/service"
	"github.com/gangd/gangd/internal/video/validation"
)

// decoderPort implements validation.Nodes.
type decoderPort struct {
	*link.Server
	store *storeID
}

func (p decoderPort) BlobURL() string { return p.store.boundURL() }

func (p decoderPort) Decoders() []validation.Node {
	hosts := p.Server.Decoders()
	nodes := make([]validation.Node, 0, len(hosts))
	for _, h := range hosts {
		if h.Slots > 0 {
			nodes = append(nodes, validation.Node(h))
		}
	}
	return nodes
}

func validationSettings(loaded *loadedConfig) service.ValidationSettings {
	s := service.ValidationSettings{Tiers: make(map[string]int), Limit: loaded.Videos.MaxValidating, Sampling: loaded.reviewer.Sampling()}
	s.Sampling.Interval = loaded.Videos.SampleInterval
	for _, tier := range loaded.Rules.Tiers {
		s.Tiers[tier.Name] = tier.Priority
	}
	return s
}

// checkValidation adds findings and warnings to the doctor's report, for problems that keep videos from being
// decoded, moderated or played. agentErr is the result of this agent's decoder self-test.
func checkValidation(report *client.Report, agentErr error, hosts []link.Decoder, status video.ValidationStatus) {
	var nonDecoding []string
	for _, h := range hosts {
		if h.Slots == 0 {
			nonDecoding = append(nonDecoding, h.Name)
		}
	}
	if agentErr != nil {
		section := &report.Warnings
		if len(nonDecoding) == len(hosts) && media.CheckDecoder() == nil { // a missing ffmpeg is only a warning, because the service may serve only GIFs
			section = &report.Findings
		}
		*section = append(*section, client.Finding{Where: "gangd", Problem: "this agent can validate only GIFs: " + agentErr.Error(),
			Advice: "install a working ffmpeg on every agent, for the videos that no node can decode"})
	}
	if len(nonDecoding) > 0 {
		report.Warnings = append(report.Warnings, client.Finding{Where: "gangd",
			Problem: fmt.Sprintf("%d of %d nodes do not validate videos, such as %s; other nodes or the leader do their work", len(nonDecoding), len(hosts), slices.Min(nonDecoding)),
			Advice:  "upgrade their driver plugin, and install ffmpeg for all users on Nomad's PATH; Nomad's log there has the reason"})
	}
	for _, c := range status.Outage.Conditions() {
		report.Warnings = append(report.Warnings, client.Finding{Where: c.Where, Problem: c.Problem, Advice: c.Remedy})
	}
	for _, model := range slices.Sorted(maps.Keys(status.Unplayable)) {
		report.Warnings = append(report.Warnings, client.Finding{Where: "gangd",
			Problem: fmt.Sprintf("common browsers cannot play the latest video of model %s (%s)", model, status.Unplayable[model]),
			Advice:  "have its runner encode H.264 with the pixel format yuv420p"})
	}
}

// retainsResult reports whether a gang's result should be in the blob store. A video's result is expected only while
// the video is published.
func (c *checkup) retainsResult(ctx context.Context, id gang.ID) bool {
	videoID, isVideo := video.FromGangID(id)
	if !isVideo || c.getVideo == nil {
		return !isVideo
	}
	v, err := c.getVideo(ctx, videoID)
	return err == nil && v.GangID() == id && v.State == video.Succeeded && !v.Deleted && !v.FilesExpired(time.Now())
}
