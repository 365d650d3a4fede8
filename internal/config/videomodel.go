package config

import (
	"encoding/json"
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/hashicorp/hcl/v2"
	"github.com/zclconf/go-cty/cty"

	"github.com/gangd/gangd/internal/gang"
	"github.com/gangd/gangd/internal/scheduler/cluster"
	"github.com/gangd/gangd/internal/video"
)

const (
	// maxVideoSeconds bounds the length of a video.
	maxVideoSeconds = 3600
	// maxDeadline is a month, as it is for requests.
	maxDeadline = 31 * 24 * time.Hour
)

// videoModel reads a model, and checks it as a whole where each part of it is sound.
func (r *agentReader) videoModel(b *hcl.Block) {
	m := video.Model{Name: b.Labels[0], MaxPromptBytes: 4096}
	if !r.claim("video model", m.Name, b.LabelRanges[0]) {
		return
	}
	before := len(r.diags)
	reuse := string(gang.ReuseAny)
	found := r.read(b.Body, []attribute{
		{name: "description", set: text(&m.Description)},
		{name: "template", required: true, set: label(&m.Template)},
		{name: "weights", set: modelReference(&m.Weights)},
		{name: "sizes", required: true, set: listOf(&m.Sizes, `["1280x720"]`, pictureSize)},
		{name: "seconds", required: true, set: listOf(&m.Seconds, `[5, 10]`, func(into *int) func(cty.Value) error {
			return numberBetween(into, 1, maxVideoSeconds)
		})},
		{name: "fps", required: true, set: frameRates(&m)},
		{name: "frame_counts", set: frameCounts(&m.FrameCounts)},
		{name: "steps", required: true, set: numberBetween(&m.Steps, 1, maxVideoSteps)},
		{name: "max_prompt", set: numberBetween(&m.MaxPromptBytes, 1, video.MaxPromptBytes)},
		{name: "takes_image", set: boolean(&m.TakesImage)},
		{name: "requires_image", set: boolean(&m.RequiresImage)},
		{name: "strict", set: boolean(&m.Strict)},
		{name: "gpus_per_node", set: numberBetween(&m.GPUsPerNode, 1, cluster.MaxGPUsPerNode)},
		{name: "gpu", set: nameOf(&m.GPU)},
		{name: "gpu_memory", set: size(&m.GPUMemoryMiB)},
		{name: "require", set: nameOf(&m.Require)},
		{name: "reuse", set: oneOf(&reuse, string(gang.ReuseAny), string(gang.ReuseTenant), string(gang.ReuseNever))},
		{name: "params", set: runnerParams(&m.Params)},
		hangTimeout("start_timeout", &m.Timeouts.Start),
		hangTimeout("step_timeout", &m.Timeouts.Step),
		hangTimeout("finish_timeout", &m.Timeouts.Finish),
	},
		nested{kind: "checkpoint", read: func(b *hcl.Block) {
			m.Checkpoint = new(gang.Checkpoint)
			r.checkpoint(b.Body, m.Checkpoint)
		}},
		nested{kind: "measured", label: "size", read: func(b *hcl.Block) { r.measured(&m, b) }},
		nested{kind: "tier", label: "name", read: func(b *hcl.Block) { r.videoTier(&m, b) }},
		nested{kind: "input", label: "name", read: func(b *hcl.Block) { r.videoInput(&m, b) }},
	)
	m.Reuse = gang.Reuse(reuse)
	if at, given := found.at["takes_image"]; given && m.RequiresImage && !m.TakesImage {
		r.fault("takes_image", at, "A model with requires_image takes an image: remove takes_image.")
	}
	m.TakesImage = m.TakesImage || m.RequiresImage
	if at, given := found.at["require"]; given {
		r.later = append(r.later, func() { r.checkRequired(m.Require, at) })
	}
	if len(r.diags) == before {
		alone := video.Catalog{Models: []video.Model{m}, Default: m.Name}
		r.findings("model", b.DefRange, alone.Check())
	}
	r.agent.Videos.Catalog.Models = append(r.agent.Videos.Catalog.Models, m)
}

// measured reads how long videos of one size and length took.
func (r *agentReader) measured(m *video.Model, b *hcl.Block) {
	var one video.Measured
	var took []gang.Size
	var err error
	if one.Size, err = video.ParseSize(b.Labels[0]); err != nil {
		r.fault("measured", b.LabelRanges[0], `Invalid size %q: use width and height in pixels, such as "1280x720".`, b.Labels[0])
	}
	r.read(b.Body, []attribute{
		{name: "seconds", required: true, set: fraction(&one.Seconds, 0.1, maxVideoSeconds)},
		{name: "took", required: true, set: sizes(&took)},
	})
	if slices.ContainsFunc(m.Measured, func(o video.Measured) bool { return o.Size == one.Size && o.Seconds == one.Seconds }) {
		r.fault("measured", b.DefRange, "Run times for %s at %g s are already declared: put all GPU counts in one block.", one.Size, one.Seconds)
		return
	}
	one.Took = make(map[int]time.Duration)
	for _, size := range took {
		one.Took[size.GPUs] = size.Run
	}
	m.Measured = append(m.Measured, one)
}

// videoTier reads what videos of a model are like in one tier.
func (r *agentReader) videoTier(m *video.Model, b *hcl.Block) {
	t := video.Tier{Name: b.Labels[0]}
	if !r.claim(fmt.Sprintf("tier of %q", m.Name), t.Name, b.LabelRanges[0]) {
		return
	}
	r.referTier("tier", t.Name, b.LabelRanges[0])
	found := r.read(b.Body, []attribute{
		{name: "within", required: true, set: timeout(&t.Within)},
		{name: "price", set: money(&t.Price)},
		{name: "deadline", set: durationBetween(&t.Deadline, time.Second, maxDeadline)},
	})
	if t.Deadline > 0 && t.Deadline < t.Within {
		r.fault("deadline", found.at["deadline"], "Videos could expire before they finish, because within allows %s.", t.Within)
	}
	m.Tiers = append(m.Tiers, t)
}

// listOf takes a list in which there is something, and nothing twice.
func listOf[T comparable](into *[]T, example string, element func(*T) func(cty.Value) error) func(cty.Value) error {
	return func(v cty.Value) error {
		if v.IsNull() || !v.Type().IsTupleType() || v.LengthInt() == 0 || v.LengthInt() > maxOffered {
			return fmt.Errorf("must be a list with 1 to %d entries, such as %s", maxOffered, example)
		}
		var list []T
		for _, value := range v.AsValueSlice() {
			var one T
			if err := element(&one)(value); err != nil {
				return fmt.Errorf("contains an entry that %w", err)
			}
			if slices.Contains(list, one) {
				return fmt.Errorf("contains %v twice", one)
			}
			list = append(list, one)
		}
		*into = list
		return nil
	}
}

func pictureSize(into *video.Size) func(cty.Value) error {
	return func(v cty.Value) error {
		var s string
		if err := text(&s)(v); err != nil {
			return err
		}
		parsed, err := video.ParseSize(s)
		if err != nil {
			return fmt.Errorf(`is %q, but must be width and height in pixels, such as "1280x720"`, s)
		}
		*into = parsed
		return nil
	}
}

// ownParams follow from the request and from the model.
var ownParams = []string{"fps", "frames", "height", "prompt", "seed", "steps", "width"}

// runnerParams takes what a runner is told beside what gangd tells it.
func runnerParams(into *map[string]json.RawMessage) func(cty.Value) error {
	return func(v cty.Value) error {
		var raw json.RawMessage
		if err := object(&raw)(v); err != nil {
			return err
		}
		var params map[string]json.RawMessage
		if err := json.Unmarshal(raw, &params); err != nil {
			return errors.New("must be an object that can be encoded as JSON")
		}
		for _, own := range ownParams {
			if _, given := params[own]; given {
				return fmt.Errorf("contains %q, which is reserved: gangd sets it for each video", own)
			}
		}
		*into = params
		return nil
	}
}

// modelReference reads NAME or NAME@VERSION.
func modelReference(into *string) func(cty.Value) error {
	return checked(into, func(s string) error { return label(new(string))(cty.StringVal(gang.ModelName(s))) })
}
