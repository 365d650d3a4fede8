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

// Plan is a request resolved against its model: the video's format, gang and price. It is stored with the video, so
// later configuration changes do not affect it.
type Plan struct {
	// Model is the model's own name, even if the request used an alias.
	Model   string `json:"model"`
	Size    string `json:"size"`
	Seconds int    `json:"seconds"`
	Tier    string `json:"tier"`
	Frames  int    `json:"frames"`
	Steps   int    `json:"steps"`
	FPS     int    `json:"fps,omitempty"`
	// Inputs holds the values of the scalar inputs, including defaults, keyed by name. Renamed maps an input's name
	// to the runner's name for it, if the two differ.
	Inputs  map[string]json.RawMessage `json:"inputs,omitempty"`
	Renamed map[string]string          `json:"renamed,omitempty"`
	// GPUs is the preferred GPU count, and RunMillis is the expected run time with that count.
	GPUs      int   `json:"gpus"`
	RunMillis int64 `json:"run_ms"`
	// Cost is charged for a video that succeeds, however long it took.
	Cost Money `json:"cost"`
	// DeadlineSeconds counts from acceptance. If 0, there is no deadline.
	DeadlineSeconds int `json:"deadline_s,omitempty"`
	// Gang is the gang's spec, without the prompt, seed and other fields that Record.Spec adds.
	Gang gang.Spec `json:"gang"`
}

// GPUSeconds returns the expected GPU time.
func (p *Plan) GPUSeconds() float64 { return float64(p.gpuMillis()) / 1000 }

func (p *Plan) gpuMillis() int64 { return int64(p.GPUs) * p.RunMillis }

// param is the runner's name for an input.
func (p *Plan) param(input string) string { return cmp.Or(p.Renamed[input], input) }

// Plan validates a request, and resolves it against its model. Errors are refusals that name the invalid field.
func (c *Catalog) Plan(r *Request) (*Plan, error) { return c.PlanWithout(r, nil) }

// PlanWithout is like Plan, but avoids the GPU counts that the scheduler refuses. refused must be sorted by ascending
// GPU count.
func (c *Catalog) PlanWithout(r *Request, refused []gang.SizeRefusal) (*Plan, error) {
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
	size, err := m.chooseSize(r)
	if err != nil {
		return nil, err
	}
	length, err := m.chooseLength(r)
	if err != nil {
		return nil, err
	}
	if n := len(r.Prompt) + len(r.Negative); n > m.MaxPromptBytes {
		return nil, gang.RefuseField("prompt", "has %d bytes; the limit for %s is %d", n, m.Name, m.MaxPromptBytes)
	}
	if err := m.checkInputs(r); err != nil {
		return nil, err
	}
	p := &Plan{
		Model: m.Name, Size: size.String(), Seconds: length.seconds, Tier: tier.Name, Frames: length.frames, FPS: length.fps, Steps: m.Steps,
		DeadlineSeconds: cmp.Or(r.DeadlineSeconds, int(tier.Deadline/time.Second)),
	}
	runTimeFactor, err := m.planInputs(p, r)
	if err != nil {
		return nil, err
	}
	// Run times were measured at the default frame rate.
	runTimes := scaleRunTimes(m.Measured.Estimate(size, float64(length.frames)/float64(m.FramesPerSecond)), runTimeFactor)
	for _, refusal := range refused {
		delete(runTimes, refusal.GPUs)
	}
	if len(runTimes) == 0 {
		return nil, m.cannotRunError(refused[0])
	}
	p.GPUs = fewestGPUs(runTimes, tier.Within)
	p.RunMillis = runTimes[p.GPUs].Milliseconds()
	p.Cost = tier.Price.times(p.GPUSeconds())
	p.Gang, err = m.gangSpec(p, size, runTimes)
	if err != nil {
		return nil, err
	}
	p.Gang.Model = m.WeightsFor(r.Model)
	if err := m.checkDeadline(r, p); err != nil {
		return nil, err
	}
	if n := p.encodedBytes(r); n > maxEncodedBytes {
		return nil, gang.RefuseField("prompt", "the encoded request has %d bytes of JSON; the limit is %d (control characters, <, > and & count as six each)", n, maxEncodedBytes)
	}
	return p, nil
}

// encodedBytes is the size of the parts of a record that the request controls.
func (p *Plan) encodedBytes(r *Request) int {
	const imageKeyBytes = 160 // images get their keys after planning
	n := len(gang.Encode(r)) + len(p.Gang.Params) + len(r.Images)*imageKeyBytes
	if len(p.Inputs)+len(p.Renamed) > 0 {
		n += len(gang.Encode(p.Inputs)) + len(gang.Encode(p.Renamed))
	}
	return n
}

// maxEncodedBytes limits the encoded size of a request. It leaves space for the names of the params that Spec adds, and
// for the other records in the video's transaction.
const maxEncodedBytes = gang.MaxParamsSize - 128

// Offers reports whether the model supports the size, aspect ratio, duration, frame count and frame rate of a request.
func (m *Model) Offers(r *Request) bool {
	_, sizeErr := m.chooseSize(r)
	_, lengthErr := m.chooseLength(r)
	return sizeErr == nil && lengthErr == nil
}

func join[T any](values []T, format func(T) string) string {
	var out []string
	for _, value := range values {
		out = append(out, format(value))
	}
	return strings.Join(out, ", ")
}

// infraRetries is how many times a video is restarted after the loss of a node, a GPU or a runner. Preemptions do
// not count.
const infraRetries = 5

// gangSpec returns the spec of the gang that runs a plan. If GPUs are scarce, the gang may shrink to a smaller
// measured size. It never grows: each member has as many GPUs as the preferred size has on one node, so a larger gang
// would span several nodes.
func (m *Model) gangSpec(p *Plan, size Size, runTimes map[int]time.Duration) (gang.Spec, error) {
	params := maps.Clone(m.Params)
	if params == nil {
		params = make(map[string]json.RawMessage)
	}
	for name, value := range p.Inputs {
		params[p.param(name)] = value
	}
	for name, value := range map[string]int{
		"width": size.Width, "height": size.Height, "frames": p.Frames, "fps": p.FPS, "steps": p.Steps,
	} {
		params[name] = json.RawMessage(strconv.Itoa(value))
	}
	encoded, err := json.Marshal(params)
	if err != nil {
		return gang.Spec{}, fmt.Errorf("model %s: encode its params: %w", m.Name, err)
	}
	spec := m.gangOfSize(p.Tier, p.GPUs)
	spec.Estimate = runTimes[p.GPUs]
	spec.Params = encoded
	for _, gpus := range slices.Sorted(maps.Keys(runTimes)) {
		if gpus <= p.GPUs {
			spec.Elastic = append(spec.Elastic, gang.Size{GPUs: gpus, Run: runTimes[gpus]})
		}
	}
	return spec, nil
}

// Spec returns the complete spec of the gang that renders the video.
func (r *Record) Spec() (gang.Spec, error) {
	spec := r.Plan.Gang
	spec.Name = r.GangID().Name()
	spec.Tenant = r.Tenant
	spec.Video = string(r.ID)
	spec.DeadlineMillis = r.Expiry()
	spec.InfraRetries = r.infraRetries()
	spec.Timeouts = r.hangTimeouts()
	params := make(map[string]json.RawMessage)
	if err := json.Unmarshal(spec.Params, &params); err != nil {
		return spec, fmt.Errorf("read the params of %s: %w", r.ID, err)
	}
	// Runners may refuse a negative seed. PyTorch converts one in the same way.
	params["prompt"] = gang.Encode(r.Request.Prompt)
	params["seed"] = gang.Encode(uint64(r.Seed))
	if r.Request.Negative != "" {
		params["negative_prompt"] = gang.Encode(r.Request.Negative)
	}
	for name, text := range r.Request.Texts {
		params[r.Plan.param(name)] = gang.Encode(text)
	}
	if r.Request.Image != nil {
		spec.Inputs = map[string]gang.Artifact{"image": *r.Request.Image}
	}
	for name, image := range r.Request.Images {
		setEntry(&spec.Inputs, r.Plan.param(name), image)
	}
	encoded, err := json.Marshal(params)
	if err != nil {
		return spec, fmt.Errorf("encode the params of %s: %w", r.ID, err)
	}
	spec.Params = encoded
	return spec, nil
}
