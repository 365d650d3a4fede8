package api

import (
	"reflect"

	"github.com/gangd/gangd/gangd/client"
	"github.com/gangd/gangd/internal/video"
)

const exampleID = "video_3o0im9bc6v1k2f8q0a5r7t4s9e"

// examples holds the example bodies of the OpenAPI document, keyed by Go type.
var examples = map[reflect.Type]any{}

func init() {
	price := client.Amount{Amount: "0.12", Currency: "USD"}
	running := client.Video{
		ID: exampleID, Object: "video", Status: client.VideoInProgress, Progress: 40, CreatedAt: 1796085397, Model: "wan",
		Prompt: "a white boat sails on the sea at sunset", Seconds: "4", Size: "1280x720",
		Stage: client.StageRunning, ExpectedEnd: 1796085560, Step: 12, Steps: 30, Attempt: 1, GPUs: 8, GPUSeconds: 184.2, Cost: client.Amount{Amount: "0.00", Currency: "USD"},
		Version: "wan-2.2@3f9c2a71d04e", ModelVersion: "wan-2.2", Tier: "interactive", Tenant: "acme", Metadata: map[string]string{"order": "4711"},
	}
	id := exampleID
	for _, example := range []any{
		client.VideoRequest{Prompt: running.Prompt, Model: "wan", Seconds: 4, Size: "1280x720", Metadata: running.Metadata},
		client.GangRequest{Name: "boat", Template: "ddim", GPUs: 4},
		client.RemixRequest{Prompt: "a red boat sails on the sea at sunset"},
		running,
		client.VideoList{Object: "list", Data: []client.Video{running}, FirstID: &id, LastID: &id},
		client.Estimate{Object: "video.estimate", Model: "wan", ModelVersion: "wan-2.2", GPUs: 8, RunSeconds: 51.5, GPUSeconds: 412, Cost: price},
		client.Usage{
			Object: "usage", Tenant: "acme",
			UsageDay: client.UsageDay{Day: "2026-12-19", Videos: 31, Others: 2, GPUSeconds: 12_931.5, Cost: client.Amount{Amount: "3.72", Currency: "USD"}},
			Budget:   client.UsageBudget{Cost: &client.Amount{Amount: "50.00", Currency: "USD"}}, Days: []client.UsageDay{},
		},
		client.WebhookRequest{URL: "https://acme.example/hooks/videos", Events: []string{video.EventCompleted, video.EventFailed}},
		client.ErrorBody{Error: client.ErrorDetail{Message: `size: must be one of 1280x720`, Type: "invalid_request_error", Param: new("size"), Code: "invalid_value"}},
	} {
		examples[reflect.TypeOf(example)] = example
	}
}
