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

// PublicMessage returns what a customer may read. Message is the cause, and can hold a runner's
// traceback, node names or addresses.
func (f *Failure) PublicMessage() string { return cmp.Or(publicMessages[f.Code], "the video failed") }

// outgoing returns a delivery as it is sent. The cause is replaced here rather than when the event
// is stored, to cover the events of earlier releases too.
func (d Delivery) outgoing() Delivery {
	var p payload
	if json.Unmarshal([]byte(d.Body), &p) == nil && p.Data.Error != nil {
		p.Data.Error.Message = p.Data.Error.PublicMessage()
		d.Body = string(gang.Encode(p))
	}
	return d
}

// logFailure logs the cause of a failure. Cancellations, deadlines and rejections have none to add.
func (m *StateMachine) logFailure(r *Record) {
	if r.State == Failed && r.Failure != nil && !r.Deleted {
		m.emit(Log{"video failed", []any{"video", r.ID, "gang", r.ID.GangID(), "tenant", r.Tenant, "code", r.Failure.Code, "cause", r.Failure.Message}})
	}
}
