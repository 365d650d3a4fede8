package main

import (
	"reflect"
	"slices"
	"testing"

	"github.com/gangd/gangd/internal/node/runner"
)

// A later field of a JSON object replaces an earlier one, so each case appends its fields to those of shortParams.

// videoParams holds an alternative value for each param that changes the video. The negative prompt is "day", because
// light is the only attribute that the prompt of shortParams leaves unspecified.
var videoParams = map[string]string{
	"prompt":          `,"prompt":"a green boat"`,
	"negative_prompt": `,"negative_prompt":"day"`,
	"seed":            `,"seed":8`,
	"width":           `,"width":162`,
	"height":          `,"height":92`,
	"frames":          `,"frames":6`,
	"fps":             `,"fps":10`,
}

// samplerParams holds the params that change the intermediate steps. The video may stay the same, because the
// samplers converge on one of a few clips.
var samplerParams = map[string]struct{ before, change string }{
	"steps":   {"", `,"steps":7`},
	"sampler": {"", `,"sampler":"dpmpp_2m_sde"`},
	"eta":     {`,"sampler":"dpmpp_2m_sde"`, `,"eta":0.5`},
	"clips":   {"", `,"clips":1`},
}

func (o outcome) checksums() []uint32 {
	var checksums []uint32
	for _, step := range o.progress[0].steps {
		checksums = append(checksums, step.CRC)
	}
	return checksums
}

// renderWithoutNotices renders a request, and requires that none of its params is ignored.
func renderWithoutNotices(t *testing.T, fields string) outcome {
	t.Helper()
	o := runGang(t, t.Context(), 1, shortParams(fields), nil, 0)
	if warnings := o.progress[0].warnings; len(warnings) > 0 {
		t.Errorf("%s: got the warnings %+v, want none", fields, warnings)
	}
	return o
}

func TestParams_EachHasAnEffect(t *testing.T) {
	plain := renderWithoutNotices(t, "").requireVideo(t)
	for _, field := range reflect.VisibleFields(reflect.TypeFor[params]()) {
		name := field.Tag.Get("json")
		isFault := field.Anonymous || len(field.Index) > 1
		if isFault || name == "step_ms" || name == "verify_every" { // these must not change the video
			continue
		}
		t.Run(name, func(t *testing.T) {
			if change, ok := videoParams[name]; ok {
				if renderWithoutNotices(t, change).requireVideo(t) == plain {
					t.Error("changing the param did not change the video")
				}
				return
			}
			c, ok := samplerParams[name]
			if !ok {
				t.Fatal("add the param to videoParams or samplerParams")
			}
			before := renderWithoutNotices(t, c.before)
			after := renderWithoutNotices(t, c.before+c.change)
			if slices.Equal(before.checksums(), after.checksums()) {
				t.Error("changing the param did not change the steps' checksums")
			}
		})
	}
}

func TestParams_IgnoredOnesGetANotice(t *testing.T) {
	for name, c := range map[string]struct{ blank, ignored, notice string }{
		"unknown words": {`,"prompt":""`, `,"prompt":"the walrus"`,
			"The prompt has no effect, because the model knows none of its words."},
		"unknown negative words": {`,"negative_prompt":" "`, `,"negative_prompt":"blurry, 低画质"`,
			"The negative prompt has no effect, because the model knows none of its words."},
		"eta without noise": {`,"eta":1`, `,"eta":2`,
			"The input eta has no effect unless the sampler is dpmpp_2m_sde."},
	} {
		t.Run(name, func(t *testing.T) {
			o := runGang(t, t.Context(), 2, shortParams(c.ignored), nil, 0)
			if o.requireVideo(t) != renderWithoutNotices(t, c.blank).requireVideo(t) {
				t.Error("the param changes the video, although it should be ignored")
			}
			want := []runner.Warning{{Class: "input_ignored", Message: c.notice}}
			if got := o.progress[0].warnings; !slices.Equal(got, want) {
				t.Errorf("rank 0's warnings are %+v, want %+v", got, want)
			}
			if got := o.progress[1].warnings; len(got) > 0 {
				t.Errorf("rank 1 sent the warnings %+v, want none", got)
			}
		})
	}
}

func TestPrompt_WithSomeKnownWordsGetsNoNotice(t *testing.T) {
	renderWithoutNotices(t, `,"prompt":"a walrus on the beach"`).requireVideo(t)
}
