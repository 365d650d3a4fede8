package config

import (
	"encoding/json"
	"fmt"
	"slices"
	"time"

	"github.com/hashicorp/hcl/v2"

	"github.com/gangd/gangd/internal/config/decode"
	"github.com/gangd/gangd/internal/gang"
	"github.com/gangd/gangd/internal/gang/attrs"
	"github.com/gangd/gangd/internal/scheduler/cluster"
	"github.com/gangd/gangd/internal/video"
)

const (
	// maxVideoSeconds is the maximum length of a video.
	maxVideoSeconds = 3600
	// maxDeadline is one month, the same limit as for requests.
	maxDeadline = 31 * 24 * time.Hour
)

// videoModel reads a model block. If all of its parts are valid, it also validates the model as a whole.
func (r *agentReader) videoModel(b *hcl.Block) {
	m := video.Model{Name: b.Labels[0], MaxPromptBytes: 4096, Reuse: gang.ReuseAny}
	if !r.declareName("video model", m.Name, b.LabelRanges[0]) {
		return
	}
	diagsBefore := len(r.diags)
	found := r.read(b.Body, modelAttributes(&m),
		blockSchema{kind: "checkpoint",
			doc: "Lets an interrupted video resume from its last checkpoint, and lets it run on spot nodes. Its checkpoints are deleted " +
				"when it ends.",
			read: func(b *hcl.Block) {
				m.Checkpoint = new(gang.Checkpoint)
				r.read(b.Body, appendGangAttributes(nil, attrs.CheckpointTiming(m.Checkpoint)...))
			}},
		blockSchema{kind: "measured", label: "size", read: func(b *hcl.Block) { r.measured(&m, b) },
			doc: "Gives the run times of videos of one size and length, measured with the model's `steps` and with inputs whose `work` " +
				"is 1. With one block, the time of other videos scales with their pixels and seconds. With several, it is interpolated " +
				"or extrapolated from the nearest two."},
		blockSchema{kind: "tier", label: "name", read: func(b *hcl.Block) { r.videoTier(&m, b) },
			doc: "Offers the model in a scheduling tier. The first block is the default."},
		blockSchema{kind: "input", label: "name", read: func(b *hcl.Block) { r.videoInput(&m, b) },
			doc: "Declares an additional request field. Its name has up to 63 lowercase letters, digits and `_`, starts with a letter, " +
				"and cannot be a built-in field. A model has up to 64 inputs, of which 7 may be images."},
	)
	if at, given := found.at["takes_image"]; given && m.RequiresImage && !m.TakesImage {
		r.errorf("takes_image", at, "A model with requires_image takes an image: remove takes_image.")
	}
	m.TakesImage = m.TakesImage || m.RequiresImage
	if at, given := found.at["require"]; given {
		r.deferred = append(r.deferred, func() { r.checkRequiredLevel(m.Require, at) })
	}
	if len(r.diags) == diagsBefore {
		singleModelCatalog := video.Catalog{Models: []video.Model{m}, Default: m.Name}
		r.reportCatalogErrors("model", b.DefRange, singleModelCatalog.Check())
	}
	r.agent.Videos.Catalog.Models = append(r.agent.Videos.Catalog.Models, m)
}

func modelAttributes(m *video.Model) []attribute {
	return appendGangAttributes([]attribute{
		{name: "description", set: text(&m.Description), doc: "Explains the model to users."},
		{name: "template", required: true, set: decode.Into(&m.Template, labelText),
			doc: "The [template](template.md) that renders the videos. It cannot have `run_as = \"tenant\"`."},
		{name: "weights", set: decode.Into(&m.Weights, modelReference), def: "the template's name",
			doc: "The `model` of the videos' gangs: `NAME` or `NAME@VERSION`. The top-level `model` block of that name applies to it. " +
				"Video models with the same template and weights share warm lanes."},
		{name: "sizes", required: true, set: decode.Into(&m.Sizes, listOf(pictureSize, `["1280x720"]`)),
			doc: "Up to 32 sizes that clients may request, such as `1280x720`. The first is the default."},
		{name: "seconds", required: true,
			doc: "Up to 32 lengths that clients may request, each 1 to 3,600 whole seconds. The first is the default.",
			set: decode.Into(&m.Seconds, listOf(decode.Between(decode.Int, 1, maxVideoSeconds), `[5, 10]`))},
		{name: "fps", required: true, set: frameRates(m),
			doc: "The frame rate, or a list of those that clients may request, of which the first is the default."},
		{name: "frame_counts", set: decode.Into(&m.FrameCounts, frameCounts), def: "any",
			doc: "The frame counts that the model can render, as a formula such as `8n+1`. Seconds times frame rate is rounded up to the " +
				"next such count."},
		{name: "steps", required: true, set: intBetween(&m.Steps, 1, maxVideoSteps), doc: "The number of denoising steps."},
		{name: "max_prompt", set: intBetween(&m.MaxPromptBytes, 1, video.MaxPromptBytes), def: "4096",
			doc: "The limit, in bytes, of the prompt and the negative prompt together, and of each text input."},
		{name: "takes_image", set: boolean(&m.TakesImage), def: "false",
			doc: "Accepts a first frame in the request's `input_reference`."},
		{name: "requires_image", set: boolean(&m.RequiresImage), def: "false", doc: "Requires a first frame. It implies `takes_image`."},
		{name: "strict", set: boolean(&m.Strict), def: "false", doc: "Refuses unknown request fields instead of ignoring them."},
		{name: "gpus_per_node", set: intBetween(&m.GPUsPerNode, 1, cluster.MaxGPUsPerNode), def: "a whole node",
			doc: "The largest member, so that videos of different GPU counts can share lanes. It must divide the measured GPU counts " +
				"that exceed it."},
		{name: "gpu", set: nonEmptyText(&m.GPU), def: "any one model", doc: "The [GPU model](gang-file.md#gpu-models) that the videos need."},
		{name: "gpu_memory", set: size(&m.GPUMemoryMiB), doc: "The least memory that each GPU must have."},
		{name: "require", set: nonEmptyText(&m.Require), def: "`topology.require`",
			doc: "The topology level within which all GPUs of a video must lie."},
		{name: "reuse", set: oneOf((*string)(&m.Reuse), string(gang.ReuseAny), string(gang.ReuseTenant), string(gang.ReuseNever)), def: `"any"`,
			doc: "Whose gangs may reuse the lanes of a video, as in a [gang file](gang-file.md#gang)."},
		{name: "params", set: decode.Into(&m.Params, runnerParams),
			doc: "Fixed parameters for the runner. They cannot include those that gangd sets for each video: `prompt`, `seed`, `width`, " +
				"`height`, `frames`, `fps` and `steps`."},
	}, attrs.StartTimeout(&m.Timeouts.Start), attrs.StepTimeout(&m.Timeouts.Step), attrs.FinishTimeout(&m.Timeouts.Finish))
}

// measured reads a measured block, which gives the run times of videos of one size and length.
func (r *agentReader) measured(m *video.Model, b *hcl.Block) {
	var measurement video.Measurement
	var runTimes []gang.Size
	var err error
	measurement.Size, err = video.ParseSize(b.Labels[0])
	if err != nil {
		r.errorf("measured", b.LabelRanges[0], `Invalid size %q: use width and height in pixels, such as "1280x720".`, b.Labels[0])
	}
	r.read(b.Body, []attribute{
		{name: "seconds", required: true, set: floatBetween(&measurement.Seconds, 0.1, maxVideoSeconds),
			doc: "The measured length: the rendered frames divided by the default `fps`. For 49 frames at 24 fps, write 2.04."},
		{name: "took", required: true, set: decode.Into(&runTimes, attrs.RunTimes),
			doc: "The run time by GPU count, such as `{ \"1\" = \"1041s\", \"8\" = \"155s\" }`. A video may run elastically at any of these " +
				"counts. It is neither quoted nor run at a count that its template, its tier, its tenant's quota or the cluster's size rules out."},
	})
	if slices.ContainsFunc(m.Measured, func(o video.Measurement) bool { return o.Size == measurement.Size && o.Seconds == measurement.Seconds }) {
		r.errorf("measured", b.DefRange, "Run times for %s at %g s are already declared: put all GPU counts in one block.", measurement.Size, measurement.Seconds)
		return
	}
	measurement.Took = make(map[int]time.Duration)
	for _, size := range runTimes {
		measurement.Took[size.GPUs] = size.Run
	}
	m.Measured = append(m.Measured, measurement)
}

// videoTier reads a model's settings for one tier.
func (r *agentReader) videoTier(m *video.Model, b *hcl.Block) {
	t := video.Tier{Name: b.Labels[0]}
	if !r.declareName(fmt.Sprintf("tier of %q", m.Name), t.Name, b.LabelRanges[0]) {
		return
	}
	r.checkTierLater("tier", t.Name, b.LabelRanges[0])
	found := r.read(b.Body, []attribute{
		{name: "within", required: true, set: timeout(&t.Within),
			doc: "The target run time. A video requests the fewest GPUs that meet it, or else the fastest count. Under load it may run " +
				"at a more efficient count, and take longer."},
		{name: "price", set: decode.Into(&t.Price, money), def: `"0"`,
			doc: "The price of one GPU-second, with up to 6 decimals. A video costs its requested GPUs times its expected run time times " +
				"this price, whatever its actual run time. Failed videos are free."},
		{name: "deadline", set: durationBetween(&t.Deadline, time.Second, maxDeadline), def: "none",
			doc: "The time after acceptance at which an unfinished video expires. It also steers the video's queue position and size, " +
				"and cannot be shorter than `within`."},
	})
	if t.Deadline > 0 && t.Deadline < t.Within {
		r.errorf("deadline", found.at["deadline"], "Videos could expire before they finish, because within allows %s.", t.Within)
	}
	m.Tiers = append(m.Tiers, t)
}

// listOf decodes a non-empty list without duplicates.
func listOf[T comparable](element decode.Func[T], example string) decode.Func[[]T] {
	return func(v any) (list []T, _ error) {
		values, _ := v.([]any)
		if len(values) == 0 || len(values) > maxOffered {
			return nil, fmt.Errorf("must be a list with 1 to %d entries, such as %s", maxOffered, example)
		}
		for _, value := range values {
			one, err := element(value)
			if err != nil {
				return nil, fmt.Errorf("contains an entry that %w", err)
			}
			if slices.Contains(list, one) {
				return nil, fmt.Errorf("contains %v twice", one)
			}
			list = append(list, one)
		}
		return list, nil
	}
}

var pictureSize = decode.Parsed(decode.Text, video.ParseSize, `is %q, but must be width and height in pixels, such as "1280x720"`)

// reservedParams are the params that gangd sets for each video, from the request and the model.
var reservedParams = []string{"fps", "frames", "height", "prompt", "seed", "steps", "width"}

// runnerParams decodes a model's fixed runner params, and rejects the reserved ones.
var runnerParams = decode.Then(decode.Object, func(raw json.RawMessage) (params map[string]json.RawMessage, err error) {
	err = json.Unmarshal(raw, &params)
	for _, own := range reservedParams {
		if _, given := params[own]; given {
			return nil, fmt.Errorf("contains %q, which is reserved: gangd sets it for each video", own)
		}
	}
	return params, err
})

// modelReference decodes NAME or NAME@VERSION.
var modelReference = decode.Check(decode.Text, func(s string) error {
	_, err := labelText(gang.ModelName(s))
	return err
})
