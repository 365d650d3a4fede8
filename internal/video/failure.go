package video

import (
	"cmp"
	"encoding/json"

	"github.com/gangd/gangd/internal/gang"
)

// publicMessages maps failure codes to the messages that customers see. They are part of the API, and listed in the manual.
var publicMessages = map[string]string{
	CodeCancelled:      "the video was cancelled",
	CodeExpired:        "the video did not finish within its deadline",
	CodeInputText:      "the prompt was rejected by moderation",
	CodeInputImage:     "the image was rejected by moderation",
	CodeOutputFrames:   "the output was rejected by moderation",
	CodeNotModerated:   "moderation is unavailable: try again later",
	CodeRefused:        "the service cannot run this request: contact its operator",
	CodeGeneration:     "the model failed to generate the video",
	CodeInfrastructure: "the video failed because of a problem in the service: try again",
	CodeInvalidOutput:  "the model's output is invalid",
	CodeStorage:        "failed to store the video: try again later",
}

// PublicMessage returns the text that customers see for the failure's code. They must not see Message, which can hold
// a runner's traceback, node names or addresses.
func (f *Failure) PublicMessage() string { return cmp.Or(publicMessages[f.Code], "the video failed") }

// outgoing returns the delivery as it is sent, with the public message in place of the failure's cause. It replaces
// the cause at sending rather than at storing, so that the events that earlier releases stored are covered too.
func (d Delivery) outgoing() Delivery {
	var p payload
	if json.Unmarshal([]byte(d.Body), &p) == nil && p.Data.Error != nil {
		p.Data.Error.Message = p.Data.Error.PublicMessage()
		d.Body = string(gang.Encode(p))
	}
	return d
}

// logFailure logs why a video failed. It logs nothing for cancelled, expired or rejected videos, whose state already
// explains the outcome.
func (m *StateMachine) logFailure(r *Record) {
	if r.State == Failed && r.Failure != nil && !r.Deleted {
		m.emit(Log{"video failed", []any{"video", r.ID, "gang", r.GangID(), "tenant", r.Tenant, "code", r.Failure.Code, "cause", r.Failure.Message}})
	}
}
