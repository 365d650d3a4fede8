package video

import (
	"cmp"
	"encoding/json"
	"fmt"
	"maps"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/gangd/gangd/internal/gang"
)

// Plan is what a model makes of a request. It is kept with the video: a later configuration
// changes nothing of it.
type Plan struct {
	// Model is the version's own name, whatever was asked for.
	Model   string `json:"model"`
	Size    string `json:"size"`
	Seconds int    `json:"seconds"`
	Tier    string `json:"tier"`
	Frames  int    `json:"frames"`
	Steps   int    `json:"steps"`
	// GPUs is the number that is preferred, and RunMillis what they should take.
	GPUs      int   `json:"gpus"`
	RunMillis int64 `json:"run_ms"`
	// Cost is charged for a video that succeeds, however long it took.
	Cost Money `json:"cost"`
	// Deadline is in seconds after it was accepted; 0 for none.
	DeadlineSeconds int `json:"deadline_s,omitempty"`
	// Gang is what runs it, but for what the request says itself.
	Gang gang.Spec `json:"gang"`
}

// GPUSeconds is what it should take.
func (p *Plan) GPUSeconds() float64 { return float64(p.gpuMillis()) / 1000 }

func (p *Plan) gpuMillis() int64 { return int64(p.GPUs) * p.RunMillis }

// Plan says what a request comes to. Its errors are refusals, with the field at fault.
func (c *Catalog) Plan(r *Request) (*Plan, error) {
	if err := r.check(); err != nil {
		return nil, err
	}
	m, err := c.Find(r.Model)
	if err != nil {
		return nil, err
	}
	tier, err := m.tier(r.Tier)
	if err != nil {
		return nil, err
	}
	size, seconds, err := m.picture(r)
	if err != nil {
		return nil, err
	}
	switch {
	case len(r.Prompt)+len(r.Negative) > m.MaxPromptBytes:
		return nil, gang.RefuseField("prompt", "has %d bytes; the limit for %s is %d", len(r.Prompt)+len(r.Negative), m.Name, m.MaxPromptBytes)
	case r.Image != nil && !m.TakesImage:
		return nil, gang.RefuseField("input_reference", "%s supports only text-to-video", m.Name)
	}
	expected := m.Measured.Expect(size, float64(seconds))
	gpus := fewest(expected, tier.Within)
	p := &Plan{
		Model: m.Name, Size: size.String(), Seconds: seconds, Tier: tier.Name,
		Frames: seconds * m.FramesPerSecond, Steps: m.Steps, GPUs: gpus, RunMillis: expected[gpus].Milliseconds(),
		DeadlineSeconds: int(tier.Deadline / time.Second),
	}
	if r.DeadlineSeconds > 0 {
		p.DeadlineSeconds = r.DeadlineSeconds
	}
	p.Cost = tier.Price.times(p.GPUSeconds())
	if p.Gang, err = m.gang(p, size, expected); err != nil {
		return nil, err
	}
	if n := len(gang.Encode(r)) + len(p.Gang.Params); n > maxEncoded {
		return nil, gang.RefuseField("prompt", "the encoded request has %d bytes of JSON; the limit is %d (control characters, <, > and & count as six each)", n, maxEncoded)
	}
	return p, nil
}

// maxEncoded leaves room for the names of the params that Spec adds, and in a transaction for what
// else is written with a video.
const maxEncoded = gang.MaxParamsSize - 128

// picture is the size and length that a request asks for, or the model's own.
func (m *Model) picture(r *Request) (Size, int, error) {
	size, seconds := m.Sizes[0], m.Seconds[0]
	if r.Size != "" {
		asked, err := ParseSize(r.Size)
		if err != nil || !slices.Contains(m.Sizes, asked) {
			return size, 0, gang.RefuseField("size", "%s does not support size %.40q; available: %s", m.Name, r.Size, join(m.Sizes, Size.String))
		}
		size = asked
	}
	if r.Seconds != 0 {
		if !slices.Contains(m.Seconds, r.Seconds) {
			return size, 0, gang.RefuseField("seconds", "%s does not support a duration of %d s; available: %s", m.Name, r.Seconds, join(m.Seconds, strconv.Itoa))
		}
		seconds = r.Seconds
	}
	return size, seconds, nil
}

func join[T any](all []T, text func(T) string) string {
	var out []string
	for _, one := range all {
		out = append(out, text(one))
	}
	return strings.Join(out, ", ")
}

// infraRetries is how often a video is begun again after the loss of a node, a GPU or a runner.
// To be stopped for others is not counted.
const infraRetries = 5

// gang is what runs a plan, or where GPUs are scarce at one of the smaller sizes that were measured. It
// never grows: its members have as many GPUs each as the preferred size has on one node, and would lie on
// several.
func (m *Model) gang(p *Plan, size Size, expected map[int]time.Duration) (gang.Spec, error) {
	params := maps.Clone(m.Params)
	if params == nil {
		params = make(map[string]json.RawMessage)
	}
	for name, value := range map[string]int{
		"width": size.Width, "height": size.Height, "frames": p.Frames, "fps": m.FramesPerSecond, "steps": p.Steps,
	} {
		params[name] = json.RawMessage(strconv.Itoa(value))
	}
	encoded, err := json.Marshal(params)
	if err != nil {
		return gang.Spec{}, fmt.Errorf("model %s: encode its params: %w", m.Name, err)
	}
	spec := gang.Spec{
		Template: m.Template, Tier: p.Tier, GPUs: p.GPUs, GPU: m.GPU, GPUMemoryMiB: m.GPUMemoryMiB, Topology: gang.Topology{Require: m.Require},
		Estimate: expected[p.GPUs], InfraRetries: infraRetries, Model: m.Weights, Checkpoint: m.Checkpoint, Reuse: cmp.Or(m.Reuse, gang.ReuseAny), Params: encoded,
		GPUsPerNode: min(m.GPUsPerNode, p.GPUs),
		Timeouts:    m.Timeouts,
	}
	for _, gpus := range slices.Sorted(maps.Keys(expected)) {
		if gpus <= p.GPUs {
			spec.Elastic = append(spec.Elastic, gang.Size{GPUs: gpus, Run: expected[gpus]})
		}
	}
	return spec, nil
}

// Spec is the gang that makes a video.
func (r *Record) Spec() (gang.Spec, error) {
	spec := r.Plan.Gang
	spec.Name, spec.Tenant, spec.Video = r.ID.GangName(), r.Tenant, string(r.ID)
	spec.DeadlineMillis = r.Expiry()
	params := make(map[string]json.RawMessage)
	if err := json.Unmarshal(spec.Params, &params); err != nil {
		return spec, fmt.Errorf("read the params of %s: %w", r.ID, err)
	}
	// Runners may refuse a negative seed. PyTorch converts one in the same way.
	params["prompt"], params["seed"] = gang.Encode(r.Request.Prompt), gang.Encode(uint64(r.Seed))
	if r.Request.Negative != "" {
		params["negative_prompt"] = gang.Encode(r.Request.Negative)
	}
	if r.Request.Image != nil {
		spec.Inputs = map[string]gang.Artifact{"image": *r.Request.Image}
	}
	encoded, err := json.Marshal(params)
	if err != nil {
		return spec, fmt.Errorf("encode the params of %s: %w", r.ID, err)
	}
	spec.Params = encoded
	return spec, nil
}
