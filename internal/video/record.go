package video

import (
	"errors"
	"fmt"
	"strconv"
	"strings"

	"github.com/gangd/gangd/internal/gang"
)

// Prefix begins the keys of videos, UsagePrefix those of what tenants used.
const (
	Prefix      = "videos/"
	UsagePrefix = "usage/"
)

// Key is where a video's record lies.
func Key(id ID) string { return Prefix + string(id) }

// Failure says why a video did not come to be. Message is for operators; customers get PublicMessage.
type Failure struct {
	Code    string `json:"code"`
	Message string `json:"message"`
}

// maxMessage bounds what a record, and each event of it, says of a failure.
const maxMessage = 500

func bounded(message string) string {
	return strings.ToValidUTF8(message[:min(len(message), maxMessage)], "")
}

// The codes of failures. None but those of moderation say anything of the request.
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

// Verdict is what moderation said at one stage.
type Verdict struct {
	// Stage is input or output.
	Stage      string             `json:"stage"`
	At         int64              `json:"at"`
	Flagged    bool               `json:"flagged"`
	Categories []string           `json:"categories,omitempty"`
	Scores     map[string]float64 `json:"scores,omitempty"`
	// Image: it is the image that is flagged, and not the text.
	Image bool `json:"image,omitempty"`
	// Policy is the version of the policy that it was held against.
	Policy string `json:"policy,omitempty"`
	// SHA256 is that of the output, and Frames how many of its frames the classifier saw.
	SHA256 string `json:"sha256,omitempty"`
	Frames int    `json:"frames,omitempty"`
}

// Files are what a video consists of, in the blob store.
type Files struct {
	Video       gang.Artifact  `json:"video"`
	Thumbnail   *gang.Artifact `json:"thumbnail,omitempty"`
	Spritesheet *gang.Artifact `json:"spritesheet,omitempty"`
}

// Record is what Consul keeps of a video. Times are in Unix milliseconds, 0 where it has not come
// that far.
type Record struct {
	Version int   `json:"v"`
	ID      ID    `json:"id"`
	State   State `json:"state"`
	// Seq orders videos by acceptance, and is unique.
	Seq     uint64  `json:"seq"`
	Tenant  string  `json:"tenant"`
	Request Request `json:"request"`
	// Sum is the request's, by which retries are known.
	Sum  string `json:"sum"`
	Seed int64  `json:"seed"`
	Plan Plan   `json:"plan"`

	Accepted int64 `json:"accepted"`
	// Entered is when it came to its present state.
	Entered int64 `json:"entered"`
	Started int64 `json:"started,omitempty"`
	Ended   int64 `json:"ended,omitempty"`
	// Expires is when its files go.
	Expires int64 `json:"expires,omitempty"`

	// Target is the end that was ordered while its gang still lives, and Failure why.
	Target  State    `json:"target,omitempty"`
	Failure *Failure `json:"failure,omitempty"`
	// Progress is what its user was told last, of 100: it never goes back.
	Progress int `json:"progress,omitempty"`
	// StepsDone of StepsTotal were complete when it entered its state.
	StepsDone  int `json:"step,omitempty"`
	StepsTotal int `json:"steps,omitempty"`
	// Attempt and GPUMillis are its gang's, and GPUMillis is in its tenant's usage.
	Attempt   int       `json:"attempt,omitempty"`
	GPUMillis int64     `json:"gpu_ms,omitempty"`
	Cost      Money     `json:"cost,omitempty"`
	Verdicts  []Verdict `json:"verdicts,omitempty"`
	Warnings  []Warning `json:"warnings,omitempty"`
	Files     *Files    `json:"files,omitempty"`
	// WebhookSecret signs what Request.Webhook is sent.
	WebhookSecret string `json:"webhook_secret,omitempty"`
	// NoReplay is set if an identical request may have been refused. Retries then need the idempotency key to find it.
	NoReplay bool `json:"no_replay,omitempty"`
	// Submitted: there may be a gang that made something.
	Submitted bool `json:"submitted,omitempty"`
	// Deleted: its user has removed it. What is left is to keep its key taken.
	Deleted bool `json:"deleted,omitempty"`
	// Erased: its files are gone.
	Erased bool `json:"erased,omitempty"`
}

// Expiry is when a video that is not done ends; 0 for never.
func (r *Record) Expiry() int64 {
	if r.Plan.DeadlineSeconds == 0 {
		return 0
	}
	return r.Accepted + int64(r.Plan.DeadlineSeconds)*1000
}

// SeedString is the seed in decimal, with the sign that the request gave it.
func (r *Record) SeedString() string {
	if r.Request.UnsignedSeed {
		return strconv.FormatUint(uint64(r.Seed), 10)
	}
	return strconv.FormatInt(r.Seed, 10)
}

// Decode reads a video's record.
func Decode(key string, value []byte) (*Record, error) {
	r := new(Record)
	err := gang.Decode(key, value, r, func(key string) error {
		_, err := ParseID(string(r.ID))
		switch {
		case err != nil:
			return err
		case Key(r.ID) != key:
			return fmt.Errorf("record belongs to video %s", r.ID)
		case !known(r.State) || r.Target != "" && !r.Target.Terminal():
			return fmt.Errorf("invalid video state transition from %q to %q", r.State, r.Target)
		case r.Tenant == "":
			return errors.New("missing tenant")
		case (r.State == Validating || r.State == Publishing) && r.Files == nil:
			return fmt.Errorf("video is %s but has no files", r.State)
		case r.Plan.Cost < 0 || r.Plan.Cost > MaxMoney || r.Plan.GPUs < 0 || r.Plan.GPUs > gang.MaxGPUs || r.Plan.RunMillis < 0 || r.Plan.RunMillis > gang.MaxDuration.Milliseconds() || r.Plan.DeadlineSeconds < 0 || r.GPUMillis < 0:
			return errors.New("costs, usage and durations must not be negative")
		}
		return r.Plan.Gang.Sound()
	})
	r.Upgrade()
	return r, err
}

func known(s State) bool {
	for _, row := range transitions {
		if row.From == s {
			return true
		}
	}
	return false
}

// Manifest is what is published of a video, once, at ManifestKey. That of a video that was deleted
// has no files, and keeps a late publication out.
type Manifest struct {
	Video   ID         `json:"video"`
	Gang    gang.ID    `json:"gang"`
	Fence   gang.Fence `json:"fence,omitzero"`
	Files   *Files     `json:"files,omitempty"`
	Deleted bool       `json:"deleted,omitempty"`
}

// ManifestKey is where a video's manifest lies in the blob store.
func ManifestKey(id ID) string { return "videos/" + string(id) + ".json" }

// InputPrefix is where lies in the blob store what a video was asked for with.
func InputPrefix(id ID) string { return "inputs/" + string(id) + "/" }
