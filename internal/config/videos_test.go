package config

import (
	"encoding/json"
	"maps"
	"os"
	"reflect"
	"slices"
	"testing"
	"time"

	"github.com/gangd/gangd/internal/gang"
	"github.com/gangd/gangd/internal/video"
)

func TestVideos_ReadsAllSettings(t *testing.T) {
	a, err := LoadAgent("testdata/agent.hcl", "testdata/videos.hcl")
	if err != nil {
		t.Fatal(err)
	}
	hd := video.Size{Width: 1280, Height: 720}
	sd := video.Size{Width: 832, Height: 480}
	want := defaultVideos()
	want.Moderation = "/etc/gangd/moderation.hcl"
	want.Classifier = &Classifier{
		URL: "https://api.openai.com/v1/moderations", TokenFile: "/etc/gangd/classifier.token", Model: "omni-moderation-latest", Timeout: 20 * time.Second, AtOnce: 64, Batch: 1,
		Thresholds: map[string]float64{"violence": 0.8},
	}
	want.Serving = video.Serving{Origins: []string{"https://app.example"}, PublicURL: "https://videos.example.com"}
	want.Limits = map[string]video.Limits{
		"":     {PerMinute: 60, Live: 1000, Spend: 100_000_000},
		"acme": {PerMinute: 60, Live: 5000, Active: 50, GPUSeconds: 500_000, Spend: 250_000_000},
	}
	want.Catalog = video.Catalog{Default: "wan", Aliases: map[string]string{"wan": "wan-2.2.1"}, Models: []video.Model{{
		Name: "wan-2.2.1", Description: "Wan 2.2, 14 billion parameters: text to video", Template: "wan", Weights: "wan-2.2-t2v-a14b",
		Sizes: []video.Size{hd, sd}, Seconds: []int{5, 10}, FramesPerSecond: 16, Steps: 40, MaxPromptBytes: 4096,
		GPU: "H100-80GB", GPUMemoryMiB: 70 << 10, Require: "leaf", Reuse: gang.ReuseNever, Checkpoint: &gang.Checkpoint{Every: 30 * time.Second},
		Params: map[string]json.RawMessage{"guidance_scale": json.RawMessage("4")},
		Measured: video.RunTimeTable{
			{Size: hd, Seconds: 5, Took: map[int]time.Duration{1: 1041 * time.Second, 4: 289 * time.Second, 8: 155 * time.Second}},
			{Size: sd, Seconds: 5, Took: map[int]time.Duration{1: 327 * time.Second, 4: 92 * time.Second, 8: 52 * time.Second}},
		},
		Tiers: []video.Tier{
			{Name: "interactive", Within: time.Minute, Price: 1200, Deadline: 10 * time.Minute},
			{Name: "production", Within: 10 * time.Minute, Price: 800},
		},
	}}}
	if !reflect.DeepEqual(a.Videos, want) {
		t.Errorf("\n got %+v\nwant %+v", a.Videos, want)
	}
}

// checkCatalogModels checks that every name in a loaded catalog resolves to a model, and that a request for that model
// yields a gang.
func checkCatalogModels(t *testing.T, c *video.Catalog) {
	t.Helper()
	if err := c.Check(); err != nil {
		t.Fatal(err)
	}
	names := append(slices.Collect(maps.Keys(c.Aliases)), "")
	for i := range c.Models {
		names = append(names, c.Models[i].Name)
	}
	for _, name := range names {
		m, err := c.Find(name)
		if err != nil {
			t.Fatal(err)
		}
		request, _ := m.ExampleRequest() // Check has already reported any error
		plan, err := c.Plan(&request)
		if err != nil {
			t.Fatalf("the catalog offers model %q, but refuses its example request: %v", name, err)
		}
		if plan.GPUs < 1 || plan.RunMillis < 1 || plan.Cost < 0 {
			t.Errorf("the plan for model %q has %d GPUs, %d ms and cost %s; want at least 1 GPU, 1 ms and no negative cost", name, plan.GPUs, plan.RunMillis, plan.Cost)
		}
	}
}

// A tenant inherits the limits that its block omits, whatever the order of the blocks. A value of 0 removes a limit.
func TestVideos_TenantInheritsOmittedLimits(t *testing.T) {
	model, err := os.ReadFile("testdata/videos.hcl")
	if err != nil {
		t.Fatal(err)
	}
	a, err := LoadAgent(writeFiles(t, map[string]string{
		"10-tenants.hcl": "blob {\n url = \"mem://\"\n}\ntenant \"free\" {\n videos {\n per_minute = 0\n }\n}\ntenant \"plain\" {\n weight = 2\n}\n",
		"20-videos.hcl":  string(model),
	}))
	if err != nil {
		t.Fatal(err)
	}
	if got, want := a.Videos.Limits["free"], (video.Limits{Live: 1000, Spend: 100_000_000}); got != want {
		t.Errorf("free: got %+v, want %+v", got, want)
	}
	if _, own := a.Videos.Limits["plain"]; own {
		t.Error("a tenant without a block for videos has limits of its own")
	}
}

// The reserved param names are exactly those that gangd sets for every video's gang.
func TestReservedParams_MatchAVideoGangsParams(t *testing.T) {
	a, err := LoadAgent("testdata/agent.hcl", "testdata/videos.hcl")
	if err != nil {
		t.Fatal(err)
	}
	a.Videos.Catalog.Models[0].Params = nil
	request := video.Request{Prompt: "x"}
	plan, err := a.Videos.Catalog.Plan(&request)
	if err != nil {
		t.Fatal(err)
	}
	spec, err := (&video.Record{ID: video.NewID("", "acme", ""), Request: request, Plan: *plan}).Spec()
	if err != nil {
		t.Fatal(err)
	}
	var params map[string]any
	if err := json.Unmarshal(spec.Params, &params); err != nil {
		t.Fatal(err)
	}
	if got := slices.Sorted(maps.Keys(params)); !slices.Equal(got, reservedParams) {
		t.Errorf("a video's gang has the params %q, want the reserved params %q", got, reservedParams)
	}
}

func TestClassifier_URLOrService(t *testing.T) {
	for body, batch := range map[string]int{
		`url = "http://a"`: 1, `service = "a"`: 8, "service = \"a\"\nbatch = 2": 2,
		``: 0, "service = \"a\"\nurl = \"http://a\"": 0, `service = "http://a"`: 0,
	} {
		a, err := LoadDevAgent(devFiles(t, videosBlock("classifier {", body, "}"))...)
		if (err != nil) != (batch == 0) || err == nil && a.Videos.Classifier.Batch != batch {
			t.Errorf("%q: %v; want a batch of %d (0: an error)", body, err, batch)
		}
	}
}
