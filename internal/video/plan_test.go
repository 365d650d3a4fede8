package video

import (
	"encoding/json"
	"errors"
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/gangd/gangd/internal/gang"
)

// testCatalog is a catalog with Wan's published times.
var testCatalog = &Catalog{
	Models: []Model{{
		Name: "wan-2.2", Template: "wan", Weights: "wan-2.2-a14b", FramesPerSecond: 16, Steps: 40, Measured: wanRunTimes, MaxPromptBytes: 4096,
		Sizes: []Size{{1280, 720}, {832, 480}}, Seconds: []int{5, 10}, Params: map[string]json.RawMessage{"guidance": json.RawMessage("4.5")},
		Tiers: []Tier{
			{Name: "production", Within: 5 * time.Minute, Price: 500},
			{Name: "interactive", Within: time.Minute, Price: 1000, Deadline: time.Hour},
			{Name: "batch", Within: time.Hour, Price: 250},
		},
	}},
	Aliases: map[string]string{"wan": "wan-2.2"},
	Default: "wan",
}

func TestPlan_ChoosesGPUsPriceAndDeadline(t *testing.T) {
	if err := testCatalog.Check(); err != nil {
		t.Fatal(err)
	}
	for _, test := range []struct {
		request   Request
		gpus      int
		runMillis int64
		cost      string
		deadline  int
	}{
		{Request{}, 4, 288700, "0.5774", 0},
		{Request{Model: "wan-2.2", Size: "1280x720", Seconds: 5, Tier: "production"}, 4, 288700, "0.5774", 0},
		{Request{Tier: "interactive"}, 8, 155100, "1.2408", 3600},
		{Request{Tier: "interactive", DeadlineSeconds: 60}, 8, 155100, "1.2408", 60},
		{Request{Tier: "interactive", Size: "832x480"}, 8, 51500, "0.412", 3600},
		{Request{Tier: "batch"}, 1, 1041500, "0.260375", 0},
		{Request{Tier: "batch", Size: "832x480"}, 1, 326900, "0.081725", 0},
	} {
		test.request.Prompt = "a sea"
		p, err := testCatalog.Plan(&test.request)
		if err != nil {
			t.Errorf("%+v: %v", test.request, err)
			continue
		}
		if p.GPUs != test.gpus || p.RunMillis != test.runMillis || p.Cost.String() != test.cost || p.DeadlineSeconds != test.deadline {
			t.Errorf("%+v: %d GPUs for %d ms, %s, within %d s; want %+v", test.request, p.GPUs, p.RunMillis, p.Cost, p.DeadlineSeconds, test)
		}
		sizes := map[int]string{1: "[1]", 4: "[1 4]", 8: "[1 4 8]"}
		if got := fmt.Sprint(elasticGPUCounts(p)); got != sizes[p.GPUs] {
			t.Errorf("%+v: elastic sizes = %s, want the measured sizes up to the planned one", test.request, got)
		}
	}
}

func elasticGPUCounts(p *Plan) (out []int) {
	for _, size := range p.Gang.Elastic {
		out = append(out, size.GPUs)
	}
	return out
}

func TestRecord_Spec(t *testing.T) {
	r := request("a", "1", func(r *Request) { r.Negative = "people" })
	sum := strings.Repeat("0", 64)
	r.Request.Image = &gang.Artifact{Key: "inputs/" + string(r.ID) + "/" + sum, SHA256: sum, Bytes: 1}
	spec, err := r.Spec()
	if err != nil {
		t.Fatal(err)
	}
	if err := spec.Validate(); err != nil {
		t.Error(err)
	}
	want := `{"fps":16,"frames":80,"guidance":4.5,"height":720,"negative_prompt":"people","prompt":"a sea, 1","seed":7,"steps":40,"width":1280}`
	if string(spec.Params) != want {
		t.Errorf("the params are %s, want %s", spec.Params, want)
	}
	if id, ok := FromGangID(r.ID.GangID()); !ok || id != r.ID || spec.Video != string(r.ID) || spec.Inputs["image"] != *r.Request.Image {
		t.Errorf("the gang %s of %s has the spec %+v", r.ID.GangID(), r.ID, spec)
	}
	if strings.Contains(string(r.Plan.Gang.Params), "sea") {
		t.Errorf("the plan repeats the prompt: %s", r.Plan.Gang.Params)
	}
}

func TestPlan_LimitsGPUsPerMember(t *testing.T) {
	catalog := *testCatalog
	catalog.Models = []Model{testCatalog.Models[0]}
	catalog.Models[0].GPUsPerNode = 4
	if err := catalog.Check(); err != nil {
		t.Fatal(err)
	}
	for tier, want := range map[string]int{"batch": 1, "production": 4, "interactive": 4} {
		p, err := catalog.Plan(&Request{Prompt: "a sea", Tier: tier})
		if err != nil {
			t.Fatal(err)
		}
		if p.Gang.GPUsPerNode != want {
			t.Errorf("%d GPUs: %d per node, want %d", p.GPUs, p.Gang.GPUsPerNode, want)
		}
	}
	catalog.Models[0].GPUsPerNode = 3
	if catalog.Check() == nil {
		t.Error("Check accepted a size of 4 GPUs with 3 GPUs per node")
	}
}

func TestPlan_RefusesInvalidRequests(t *testing.T) {
	many := make(map[string]string)
	for i := range maxMetadata + 1 {
		many[fmt.Sprint(i)] = ""
	}
	for _, test := range []struct {
		field   string
		request Request
	}{
		{"prompt", Request{}},
		{"prompt", Request{Prompt: "\xff"}},
		{"prompt", Request{Prompt: strings.Repeat("a", 4097)}},
		{"prompt", Request{Prompt: "a", Negative: strings.Repeat("a", 4096)}},
		{"negative_prompt", Request{Prompt: "a", Negative: strings.Repeat("a", MaxPromptBytes+1)}},
		{"model", Request{Prompt: "a", Model: "sora"}},
		{"size", Request{Prompt: "a", Size: "720x1280"}},
		{"size", Request{Prompt: "a", Size: "large"}},
		{"seconds", Request{Prompt: "a", Seconds: 7}},
		{"seconds", Request{Prompt: "a", Seconds: -5}},
		{"tier", Request{Prompt: "a", Tier: "gold"}},
		{"deadline_seconds", Request{Prompt: "a", DeadlineSeconds: -1}},
		{"deadline_seconds", Request{Prompt: "a", DeadlineSeconds: maxDeadlineSeconds + 1}},
		{"metadata", Request{Prompt: "a", Metadata: many}},
		{"metadata", Request{Prompt: "a", Metadata: map[string]string{"": "x"}}},
		{"metadata", Request{Prompt: "a", Metadata: map[string]string{"x": strings.Repeat("x", maxMetadataValue+1)}}},
		{"webhook_url", Request{Prompt: "a", Webhook: strings.Repeat("x", maxURLBytes+1)}},
		{"input_reference", Request{Prompt: "a", Image: &gang.Artifact{}}},
	} {
		var refused *gang.RefusedError
		if _, err := testCatalog.Plan(&test.request); !errors.As(err, &refused) || refused.Field != test.field {
			t.Errorf("%.100v: %v, want %s refused", test.request, err, test.field)
		}
	}
}

// A prompt may contain characters that take six bytes in JSON. The size limit applies to the encoded request.
func TestPlan_LimitsTheEncodedSize(t *testing.T) {
	wide := *testCatalog
	wide.Models = []Model{testCatalog.Models[0]}
	wide.Models[0].MaxPromptBytes = MaxPromptBytes
	if _, err := wide.Plan(&Request{Prompt: strings.Repeat("\x01", MaxPromptBytes)}); err == nil {
		t.Error("accepted a prompt that is too large for a gang")
	}
	metadata := make(map[string]string)
	for i := range maxMetadata {
		metadata[fmt.Sprint(i)] = strings.Repeat("<", maxMetadataValue)
	}
	if _, err := wide.Plan(&Request{Prompt: strings.Repeat("a", MaxPromptBytes), Metadata: metadata}); err == nil {
		t.Error("accepted a request that is too large for a transaction")
	}
	if _, err := wide.Plan(&Request{Prompt: strings.Repeat("é", MaxPromptBytes/2)}); err != nil {
		t.Error(err)
	}
}

func TestCatalog_RejectsInvalidModels(t *testing.T) {
	for want, change := range map[string]func(*Catalog){
		"duplicate model":    func(c *Catalog) { c.Models = append(c.Models, c.Models[0]) },
		`alias "wan-2.2"`:    func(c *Catalog) { c.Aliases = map[string]string{"wan-2.2": "wan-2.2"} },
		`"wan-3"`:            func(c *Catalog) { c.Aliases = map[string]string{"wan": "wan-3"} },
		"the default":        func(c *Catalog) { c.Default = "sora" },
		"a template":         func(c *Catalog) { c.Models[0].Template = "" },
		"at least one size":  func(c *Catalog) { c.Models[0].Sizes = nil },
		"duration and tier":  func(c *Catalog) { c.Models[0].Tiers = nil },
		"frame rate":         func(c *Catalog) { c.Models[0].FramesPerSecond = 0 },
		"prompt size":        func(c *Catalog) { c.Models[0].MaxPromptBytes = MaxPromptBytes + 1 },
		"measured run times": func(c *Catalog) { c.Models[0].Measured = nil },
		"duplicate tier":     func(c *Catalog) { c.Models[0].Tiers = append(c.Models[0].Tiers, c.Models[0].Tiers[0]) },
		"negative":           func(c *Catalog) { c.Models[0].Tiers[0].Price = -1 },
		"is not between 1 and 1024": func(c *Catalog) {
			c.Models[0].Measured = RunTimeTable{{Size{1280, 720}, 5, map[int]time.Duration{2048: time.Second}}}
		},
		"params": func(c *Catalog) { c.Models[0].Params = map[string]json.RawMessage{"x": json.RawMessage("{")} },
	} {
		c := *testCatalog
		c.Models = []Model{testCatalog.Models[0]}
		c.Models[0].Tiers = append([]Tier(nil), testCatalog.Models[0].Tiers...)
		change(&c)
		if err := c.Check(); err == nil || !strings.Contains(err.Error(), want) {
			t.Errorf("%v, want %q", err, want)
		}
	}
}

func TestMoney_ParsesFormatsAndMultiplies(t *testing.T) {
	for text, want := range map[string]string{
		"0": "0.00", "1": "1.00", "0.0125": "0.0125", "12.5": "12.50", "0.000001": "0.000001", "1000000000": "1000000000.00",
	} {
		if m, err := ParseMoney(text); err != nil || m.String() != want {
			t.Errorf("%q is %s, %v; want %s", text, m, err, want)
		}
	}
	for _, text := range []string{"", ".", ".5", "1.", "-1", "+1", "1e3", "0x1", "1_0", " 1", "1,5", "1.2.3", "0.0000001", "1000000000.01", "99999999999999999999"} {
		if m, err := ParseMoney(text); err == nil {
			t.Errorf("%q was parsed as %s", text, m)
		}
	}
	if m := Money(-1_500_000).String(); m != "-1.50" {
		t.Errorf("a negative amount is formatted as %s, want -1.50", m)
	}
	if m := Money(333_333).times(3); m != 999_999 {
		t.Errorf("0.333333 times 3 = %s, want 0.999999", m)
	}
	if m := MaxMoney.times(1e30); m != MaxMoney {
		t.Errorf("the product is not capped: %s", m)
	}
}

func TestRecord_SpecConvertsNegativeSeedToUnsigned(t *testing.T) {
	r := request("a", "1", func(*Request) {})
	r.Seed = -2
	if spec, err := r.Spec(); err != nil || !strings.Contains(string(spec.Params), `"seed":18446744073709551614`) {
		t.Errorf("params = %s, %v; want the seed as an unsigned number", spec.Params, err)
	}
}
