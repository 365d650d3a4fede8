package api

import (
	"reflect"

	"github.com/gangd/gangd/gangd/client"
	"github.com/gangd/gangd/internal/video"
)

const exampleID = "video_3o0im9bc6v1k2f8q0a5r7t4s9e"

// examples are bodies of the document, by their types.
var examples = map[reflect.Type]any{}

func init() {
	price := Amount{"0.12", "USD"}
	running := Video{
		ID: exampleID, Object: "video", Status: StatusInProgress, Progress: 40, CreatedAt: 1796085397, Model: "wan",
		Prompt: "a white boat sails on the sea at sunset", Seconds: "4", Size: "1280x720",
		Stage: video.Running, ExpectedEnd: 1796085560, Step: 12, Steps: 30, Attempt: 1, GPUs: 8, GPUSeconds: 184.2, Cost: Amount{"0.00", "USD"},
		ModelVersion: "wan-2.2", Tier: "interactive", Tenant: "acme", Metadata: map[string]string{"order": "4711"},
	}
	id := video.ID(exampleID)
	for _, example := range []any{
		VideoRequest{Prompt: running.Prompt, Model: "wan", Seconds: 4, Size: "1280x720", Metadata: running.Metadata},
		RemixRequest{"a red boat sails on the sea at sunset"},
		running,
		VideoList{"list", []Video{running}, &id, &id, false},
		Estimate{"video.estimate", "wan", "wan-2.2", 8, 51.5, 412, price},
		Usage{"usage", "acme", UsageDay{"2026-12-19", 31, 2, 12_931.5, Amount{"3.72", "USD"}}, UsageBudget{Cost: &Amount{"50.00", "USD"}}, []UsageDay{}},
		client.WebhookRequest{URL: "https://acme.example/hooks/videos", Events: []string{video.EventCompleted, video.EventFailed}},
		client.ErrorBody{Error: client.ErrorDetail{Message: `size: must be one of 1280x720`, Type: "invalid_request_error", Param: new("size"), Code: "invalid_value"}},
	} {
		examples[reflect.TypeOf(example)] = example
	}
}
