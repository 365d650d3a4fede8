package api

import (
	"fmt"
	"mime/multipart"
	"net/http"
	"slices"
	"strings"
	"testing"

	"github.com/gangd/gangd/gangd/client"
	"github.com/gangd/gangd/internal/gang"
	"github.com/gangd/gangd/internal/video"
)

// ltxForm encodes a form for the model ltx from NAME=VALUE fields, which may repeat.
func ltxForm(fields ...string) string {
	var b strings.Builder
	w := multipart.NewWriter(&b)
	_ = w.SetBoundary("b")
	for _, field := range append(fields, "prompt=x", "model=ltx") {
		name, value, _ := strings.Cut(field, "=")
		_ = w.WriteField(name, value)
	}
	_ = w.Close()
	return b.String()
}

func ltxJSON(fields string) string { return `{"prompt": "x", ` + fields + `, "model": "ltx"}` }

// The shapes of these requests are those of the schemas and examples of SGLang and vLLM-Omni.
func TestCreateVideo_AppliesOptionsHoweverTheyAreNested(t *testing.T) {
	const (
		options = `{"num_inference_steps": 8, "guidance_scale": 2.5, "seed": 42, "width": 512, "height": 512, "num_frames": 81, "fps": 16}`
		want    = `{"model":"ltx","prompt":"x","size":"512x512","seed":42,"frames":81,"fps":16,"inputs":{"guidance_scale":2.5,"num_inference_steps":8}}`
	)
	s := newInputAgent(t)
	bodies := []string{
		ltxJSON(strings.Trim(options, "{}")),
		ltxForm("size=512x512", "num_frames=81", "fps=16.0", "num_inference_steps=8", "guidance_scale=2.5", "seed=42"),
		ltxJSON(`"video_params": {"width": 512, "height": 512, "num_frames": 81, "fps": 16.0}, "seed": 42,
			"diffusers_kwargs": {"num_inference_steps": 8, "Guidance_Scale": "2.5", "flow_shift": null}`),
		ltxJSON(`"extra_body": {"extra_params": {"diffusers_kwargs": ` + options + `}}`),
		ltxForm(fmt.Sprintf(`extra_body={"extra_params": %q}`, options)),
		ltxForm("extra_params[seed]=42", "extra_body[extra_params][size]=512x512", "extra_params.fps=16", "extra_params[flow_shift]=",
			`extra_body[sampling_params]={"num_frames": 81, "guidance_scale": 2.5}`, "extra_body.extra_args[num_inference_steps]=8"),
		ltxForm("seed=42.0", "seed=", "fps=16", "num_inference_steps=8", "extra_params="+options, "extra_body="+options, "extra_args={}"),
		`{"extra_body": {"model": "ltx", "prompt": "x", "extra_params": ` + options + `}, "seed": null}`,
	}
	for _, group := range []string{"extra_body", "extra_json", "extra_params", "extra_args", "sampling_params", "diffusers_kwargs", "Parameters", "input"} {
		bodies = append(bodies, ltxJSON(fmt.Sprintf("%q: %s", group, options)), ltxJSON(fmt.Sprintf("%q: %q", group, options)), ltxForm(group+"="+options))
	}
	for _, body := range bodies {
		output, response := postLenient[any](t, s, "/v1/videos", body)
		if got := string(gang.Encode(s.lastRequest.Request)); response.StatusCode != http.StatusOK || got != want {
			t.Errorf("%s\nwas read as %s; response %v", body, got, output)
		}
	}
}

func TestCreateVideo_TakesTheFirstFrameOfOtherServers(t *testing.T) {
	s := newInputAgent(t)
	for _, body := range []string{
		ltxForm(`image_reference={"image_url": "` + dataURL(fakePNG) + `"}`),
		ltxJSON(`"reference_url": "` + dataURL(fakePNG) + `"`),
		ltxJSON(`"extra_body": {"input_reference": "` + dataURL(fakePNG) + `"}`),
		fileForm("input_references"),
	} {
		if v, response := postLenient[client.Video](t, s, "/v1/videos", body); response.StatusCode != http.StatusOK || string(s.lastRequest.Image) != fakePNG || v.IgnoredFields != nil {
			t.Errorf("%s: %s, ignored %v; want the image to be used", body, response.Status, v.IgnoredFields)
		}
	}
}

func TestCreateVideo_RefusesNestedOptionsThatCannotBeApplied(t *testing.T) {
	s := newInputAgent(t)
	for _, c := range []struct{ body, param, want string }{
		{ltxForm(`extra_params={"sample_solver": "euler"}`), "extra_params.sample_solver", "ltx takes aspect_ratio, fps, num_frames, guidance_scale"},
		{ltxForm(`extra_params={"duration": 5.0, "canny": {"scale": 1.0}}`), "extra_params.canny", "unknown field"},
		{ltxForm(`extra_params={"duration": 4.4}`), "duration", "must be an integer"},
		{ltxForm("extra_body[extra_params][guardrails]=false"), "extra_body.extra_params.guardrails", "unknown field"},
		{ltxJSON(`"diffusers_kwargs": {"action": "w-80"}`), "diffusers_kwargs.action", "unknown field"},
		{ltxJSON(`"cache_dit_params": {"max_warmup_steps": 2}`), "cache_dit_params.max_warmup_steps", "unknown field"},
		{ltxJSON(`"sampling_params": {"guidance_scale": 11}`), "guidance_scale", "between 1 and 10"},
		{ltxJSON(`"sampling_params_list": [{"flow_shift": 5}]`), "sampling_params_list", "not a list"},
		{ltxJSON(`"seed": [1, 2]`), "seed", "must be an integer"},
		{ltxForm(`extra_params={'seed': 1}`), "extra_params", "not a valid JSON object"},
		{ltxForm(`extra_params={"seed": 1`), "extra_params", "not a valid JSON object"},
		{ltxForm(`lora={"name": "ink", "scale": 0.8}`), "lora", "one of anime, film"},
		{ltxJSON(`"reference_url": "https://a.example/a.png"`), "reference_url", "remote URLs"},
		{ltxForm("input_references="+dataURL(fakePNG), "input_references="+dataURL(fakePNG+"2")), "input_reference", "takes one image"},
		{ltxJSON(`"refiner": {"stages": [{"num_inference_steps": 4}]}`), "refiner", "contains the option num_inference_steps"},
		{ltxJSON(`"upscale_config": {"width": 512, "height": 512}`), "upscale_config", "contains the option height"},
		{ltxJSON(`"audio_params": {"duration": 5}`), "audio_params", "contains the option duration"},
		{ltxForm("audio_params[seed]=1"), "audio_params", "contains the option seed"},
		{ltxJSON(`"extra_body": {"input": {"seed": 1` + strings.Repeat(" ", 256<<10) + `}}`), "extra_body.input", "exceeds 256 KiB"},
		{ltxForm("noise[first][seed]=1"), "noise", "contains the option seed"},
		{ltxForm("seed=1", `extra_params={"seed": 2}`), "seed", "seed (1) conflicts with extra_params.seed (2)"},
		{ltxForm("guidance_scale=2", "guidance_scale=3"), "guidance_scale", "conflicts"},
		{ltxJSON(`"extra_body": {"fps": 16, "FPS": 24}`), "fps", "conflicts"},
		{ltxJSON(`"seed": 18446744073709551615, "seed": 18446744073709551614`), "seed", "conflicts"},
		{ltxJSON(`"size": "832x480", "video_params": {"width": 512, "height": 512}`), "size", "conflicts with width"},
		{ltxForm("metadata[a]=1", "metadata[a]=2"), "metadata", "two different values"},
		{ltxJSON(`"extra_body": {"tenant": "other"}`), "tenant", "belongs to tenant"},
		{ltxForm(strings.Repeat("input.", 7) + "seed=1"), "input", "more than 6 levels"},
		// The model plain would ignore these values at the top level.
		{`{"prompt": "x", "video_params": {"fps": 60}}`, "fps", "available: 16"},
		{`{"prompt": "x", "video_params": {"num_frames": 81}, "num_frames": 81}`, "num_frames", "available"},
		{`{"prompt": "x", "extra_params": {"aspect_ratio": "1:1"}}`, "aspect_ratio", "available"},
		{`{"prompt": "x", "extra_params": {"guidance_scale": 4}}`, "extra_params.guidance_scale", "plain takes"},
	} {
		for _, path := range []string{"/v1/videos", "/v1/videos/estimate"} {
			output, response := postLenient[client.ErrorBody](t, s, path, c.body)
			if e := output.Error; response.StatusCode != http.StatusBadRequest || e.Param == nil || *e.Param != c.param || !strings.Contains(e.Message, c.want) {
				t.Errorf("%s %.200q: %s %q, want %q for %s", path, c.body, response.Status, e.Message, c.want, c.param)
			}
		}
	}
}

func TestRemixVideo_RefusesNestedOptions(t *testing.T) {
	s := newVideoAgent(t)
	s.setState(t, s.ourVideo, video.Succeeded, nil)
	output, _ := postLenient[client.ErrorBody](t, s, "/v1/videos/"+string(s.ourVideo)+"/remix", `{"prompt": "x", "extra_params": {"seed": 1}}`)
	if !strings.Contains(output.Error.Message, "a remix takes only a prompt") {
		t.Errorf("got %+v, want a refusal of the seed", output.Error)
	}
}

func TestVideo_KeepsItsIgnoredFields(t *testing.T) {
	s := newInputAgent(t)
	want := []string{"flow_shift", "client", "extra_note", "mask", "log_config"}
	body := ltxJSON(`"flow_shift": 5, "client": {"model": "phone"}, "extra_note": "hi", "flow_shift": 6, "mask": {"image_url": "x"}, "log_config": {"tier": "batch"}`)
	created, _ := postLenient[client.Video](t, s, "/v1/videos", body)
	s.setState(t, video.ID(created.ID), video.Succeeded, nil)
	path := "/v1/videos/" + created.ID
	retrieved, _ := send[client.Video](t, s, "GET", path, "")
	list, _ := send[client.VideoList](t, s, "GET", "/v1/videos", "")
	listed := list.Data[slices.IndexFunc(list.Data, func(v client.Video) bool { return v.ID == created.ID })]
	replayed, _ := send[client.Video](t, s, "POST", "/v1/videos", `{"prompt": "x", "model": "ltx"}`, "X-Stainless-Retry-Count", "1")
	for name, v := range map[string]client.Video{"created": created, "retrieved": retrieved, "listed": listed, "replayed": replayed} {
		if v.ID != created.ID || !slices.Equal(v.IgnoredFields, want) {
			t.Errorf("the %s video %q ignores %v, want %v", name, v.ID, v.IgnoredFields, want)
		}
	}
	if _, events := call(t, "GET", s.url+path+"/events", "", "", "Authorization", "Bearer "+s.acme); !strings.Contains(events, `"ignored_fields":["flow_shift",`) {
		t.Errorf("the events lack the ignored fields: %s", events)
	}
	remix, _ := postLenient[client.Video](t, s, path+"/remix", `{"prompt": "y", "seed": 1}`)
	remix, _ = send[client.Video](t, s, "GET", "/v1/videos/"+remix.ID, "")
	if !slices.Equal(remix.IgnoredFields, append(want, "seed")) {
		t.Errorf("the remix ignores %v, want the original's fields and seed", remix.IgnoredFields)
	}
}
