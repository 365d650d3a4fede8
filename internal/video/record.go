package video

import (
	"errors"
	"fmt"
	"strconv"
	"strings"

	"github.com/gangd/gangd/internal/gang"
)

// Prefix and UsagePrefix are the Consul key prefixes of videos and of daily usage.
const (
	Prefix      = "videos/"
	UsagePrefix = "usage/"
)

// Key returns the Consul key of a video's record.
func Key(id ID) string { return Prefix + string(id) }

// Failure describes why a video did not succeed. Message is for operators; customers get PublicMessage.
type Failure struct {
	Code    string `json:"code"`
	Message string `json:"message"`
}

// maxMessageBytes limits the length in bytes of a failure message in a record or event.
const maxMessageBytes = 500

func truncateMessage(message string) string {
	return strings.ToValidUTF8(message[:min(len(message), maxMessageBytes)], "")
}

// The failure codes. Only the moderation codes say anything about the request's content.
const (
	CodeCancelled      = "cancelled"
	CodeExpired        = "expired"
	CodeInputText      = "moderation.input.text"
	CodeInputImage     = "moderation.input.image"
	CodeOutputFrames   = "moderation.output.frames"
	CodeNotModerated   = "moderation.unavailable"
	CodeRefused        = "refused"
	CodeGeneration     = "generation_failed"
	CodeInfrastructure = "infrastructure"
	CodeInvalidOutput  = "invalid_output"
	CodeStorage        = "storage_unavailable"
)

// Verdict is the result of moderation at one stage.
type Verdict struct {
	// Stage is "input" or "output".
	Stage      string             `json:"stage"`
	At         int64              `json:"at"`
	Flagged    bool               `json:"flagged"`
	Categories []string           `json:"categories,omitempty"`
	Scores     map[string]float64 `json:"scores,omitempty"`
	// Image is set if an image was flagged, rather than the text.
	Image bool `json:"image,omitempty"`
	// Policy is the version of the policy that was applied.
	Policy string `json:"policy,omitempty"`
	// SHA256 is the output's digest, and Frames is the number of its frames that the classifier saw.
	SHA256 string `json:"sha256,omitempty"`
	Frames int    `json:"frames,omitempty"`
}

// Files locates a video's files in the blob store.
type Files struct {
	Video       gang.Artifact  `json:"video"`
	Thumbnail   *gang.Artifact `json:"thumbnail,omitempty"`
	Spritesheet *gang.Artifact `json:"spritesheet,omitempty"`
}

// Record is the stored form of a video, in Consul and in the archive. Times are in Unix milliseconds, and 0 until the
// event has occurred.
//
// Invariant: once State is terminal, State, Ended and Cost do not change. Progress and GPUMillis never decrease, and
// Deleted is never cleared.
type Record struct {
	Version int   `json:"v"`
	ID      ID    `json:"id"`
	State   State `json:"state"`
	// Seq orders videos by acceptance, and is unique.
	Seq     uint64  `json:"seq"`
	Tenant  string  `json:"tenant"`
	Request Request `json:"request"`
	// Sum is the request's digest, which identifies retries.
	Sum  string `json:"sum"`
	Seed int64  `json:"seed"`
	Plan Plan   `json:"plan"`
	// Rollout is nil unless the video was accepted during a rollout of its model's weights.
	Rollout *Rollout `json:"rollout,omitempty"`

	Accepted int64 `json:"accepted"`
	// Entered is when the video entered its current state.
	Entered int64 `json:"entered"`
	Started int64 `json:"started,omitempty"`
	Ended   int64 `json:"ended,omitempty"`
	// Expires is when the video's files are removed.
	Expires int64 `json:"expires,omitempty"`

	// Target is the terminal state that the video enters once its gang has stopped, after a cancellation or expiry.
	// Failure is the reason for Target, or for an unsuccessful terminal state.
	Target  State    `json:"target,omitempty"`
	Failure *Failure `json:"failure,omitempty"`
	// Progress is the percentage last reported to the user. It never decreases.
	Progress int `json:"progress,omitempty"`
	// StepsDone and StepsTotal are the gang's step counts when the video entered its current state.
	StepsDone  int `json:"step,omitempty"`
	StepsTotal int `json:"steps,omitempty"`
	// Attempt is copied from the current gang. GPUMillis is the sum over the video's gangs, and has already been
	// added to the tenant's usage.
	Attempt   int       `json:"attempt,omitempty"`
	GPUMillis int64     `json:"gpu_ms,omitempty"`
	Cost      Money     `json:"cost,omitempty"`
	Verdicts  []Verdict `json:"verdicts,omitempty"`
	Warnings  []Warning `json:"warnings,omitempty"`
	Files     *Files    `json:"files,omitempty"`
	// WebhookSecret signs the events sent to Request.Webhook.
	WebhookSecret string `json:"webhook_secret,omitempty"`
	// NoReplay is set if an identical request may have been refused. A retry without an idempotency key could then
	// belong to that other request, so only a retry with the key finds this video.
	NoReplay bool `json:"no_replay,omitempty"`
	// Submitted is set if a gang may have been submitted, and so may have stored files.
	Submitted bool `json:"submitted,omitempty"`
	// Deleted is set if the user deleted the video. The record remains only to reserve its idempotency key.
	Deleted bool `json:"deleted,omitempty"`
	// Erased is set once the video's files have been removed.
	Erased bool `json:"erased,omitempty"`
}

// Expiry returns when the video expires if it is still unfinished, or 0 if it has no deadline.
func (r *Record) Expiry() int64 {
	if r.Plan.DeadlineSeconds == 0 {
		return 0
	}
	return r.Accepted + int64(r.Plan.DeadlineSeconds)*1000
}

// SeedString returns the seed in decimal, signed or unsigned as it was in the request.
func (r *Record) SeedString() string {
	if r.Request.UnsignedSeed {
		return strconv.FormatUint(uint64(r.Seed), 10)
	}
	return strconv.FormatInt(r.Seed, 10)
}

// Decode decodes, validates and upgrades a stored video record.
func Decode(key string, value []byte) (*Record, error) {
	r := new(Record)
	err := gang.Decode(key, value, r, func(key string) error {
		_, err := ParseID(string(r.ID))
		switch {
		case err != nil:
			return err
		case Key(r.ID) != key:
			return fmt.Errorf("record belongs to video %s", r.ID)
		case !isKnownState(r.State) || r.Target != "" && !r.Target.Terminal():
			return fmt.Errorf("invalid video state transition from %q to %q", r.State, r.Target)
		case r.Tenant == "":
			return errors.New("missing tenant")
		case (r.State == Validating || r.State == Publishing) && r.Files == nil:
			return fmt.Errorf("video is %s but has no files", r.State)
		case r.Rollout != nil && len(r.Plan.Gang.Pins) == 0:
			return errors.New("video is part of a rollout but has no version")
		case r.Plan.Cost < 0 || r.Plan.Cost > MaxMoney || r.Plan.GPUs < 0 || r.Plan.GPUs > gang.MaxGPUs || r.Plan.RunMillis < 0 || r.Plan.RunMillis > gang.MaxDuration.Milliseconds() || r.Plan.DeadlineSeconds < 0 || r.GPUMillis < 0:
			return errors.New("costs, usage and durations must not be negative")
		}
		return r.Plan.Gang.ValidateStored()
	})
	r.Upgrade()
	return r, err
}

func isKnownState(s State) bool {
	for _, row := range transitions {
		if row.From == s {
			return true
		}
	}
	return false
}

// Manifest lists a video's published files. It is written once, at ManifestKey. A deleted video's manifest lists no
// files, and exists to block a late publication.
type Manifest struct {
	Video   ID         `json:"video"`
	Gang    gang.ID    `json:"gang"`
	Fence   gang.Fence `json:"fence,omitzero"`
	Files   *Files     `json:"files,omitempty"`
	Deleted bool       `json:"deleted,omitempty"`
}

// ManifestKey returns the blob store key of a video's manifest.
func ManifestKey(id ID) string { return "videos/" + string(id) + ".json" }

// InputPrefix returns the blob store prefix of a video's uploaded images.
func InputPrefix(id ID) string { return "inputs/" + string(id) + "/" }
