package api

import (
	"encoding/json"
	"fmt"
	"net/http"
	"slices"
	"strings"
	"testing"

	"github.com/getkin/kin-openapi/openapi3"

	"github.com/gangd/gangd/gangd/client"
	"github.com/gangd/gangd/internal/config"
	"github.com/gangd/gangd/internal/gang"
	"github.com/gangd/gangd/internal/video"
)

// newInputAgent serves the models of testdata/inputs.hcl, which it loads after the server's start, as a reload does.
func newInputAgent(t *testing.T) *videoAgent {
	t.Helper()
	a, err := config.LoadAgent("testdata/inputs.hcl")
	if err != nil {
		t.Fatal(err)
	}
	s := newVideoAgent(t)
	s.fakeVideos.catalog = &a.Videos.Catalog
	return s
}

// encodings returns a request as JSON and as a form, with the model last.
func encodings(t *testing.T, model, fields string) []string {
	t.Helper()
	object := fmt.Sprintf(`{"prompt": "x", %s, "model": %q}`, fields, model)
	var values map[string]json.RawMessage
	if err := json.Unmarshal([]byte(object), &values); err != nil {
		t.Fatal(err)
	}
	form := make(map[string]string)
	for name, value := range values {
		text := string(value)
		_ = json.Unmarshal(value, &text) // only strings lose their quotes
		form[name] = text
	}
	delete(form, "model")
	return []string{object, strings.TrimSuffix(formOf(form), "--\r\n") + strings.TrimPrefix(formOf(map[string]string{"model": model}), "--b")}
}

func (s *videoAgent) specOf(t *testing.T, id string) gang.Spec {
	t.Helper()
	v, err := s.fakeVideos.Video(t.Context(), video.ID(id))
	if err != nil {
		t.Fatal(err)
	}
	spec, err := v.Spec()
	if err != nil {
		t.Fatal(err)
	}
	return spec
}

// imageOfSize is an image field whose size the fake service can read.
func imageOfSize(field, size string) string {
	return fmt.Sprintf("%q: %q", field, dataURL(fakePNG+size))
}

func TestCreateVideo_SelectsSizeAndLength(t *testing.T) {
	s := newInputAgent(t)
	for _, c := range []struct{ model, fields, want string }{
		{"ltx", `"seconds": 2`, "832x480 2s 49@24 []"},
		{"ltx", `"aspect_ratio": "9:16", "num_frames": 81, "fps": 16`, "480x832 5s 81@16 []"},
		{"ltx", `"aspect_ratio": "16:9", "size": "832x480", "num_frames": 120`, "832x480 5s 121@24 []"},
		{"ltx", `"Aspect_Ratio": "1:1", "num_frames": 33, "style": 1`, "512x512 2s 33@16 [style]"},
		{"ltx", `"aspect_ratio": "auto", "fps": ""`, "832x480 2s 49@24 []"},
		{"ltx", imageOfSize("image", "3000x4000"), "480x832 2s 49@24 []"},
		{"ltx", imageOfSize("image", "3000x4000") + `, "aspect_ratio": "1:1"`, "512x512 2s 49@24 []"},
		{"ltx", imageOfSize("image", "3000x4000") + `, "size": "832x480"`, "832x480 2s 49@24 []"},
		{"plain", imageOfSize("image", "3000x4000"), "480x832 2s 32@16 []"},
		{"plain", `"aspect_ratio": "9:16", "num_frames": 64, "fps": 16`, "480x832 4s 64@16 []"},
		{"plain", `"aspect_ratio": "1:1", "fps": 60, "guidance_scale": 4, "num_frames": 81`, "832x480 2s 32@16 [aspect_ratio fps guidance_scale num_frames]"},
		{"plain", `"aspect_ratio": "9:16", "size": "832x480", "num_frames": 64, "seconds": 2`, "832x480 2s 32@16 [aspect_ratio num_frames]"},
		{"plain", `"aspect_ratio": {}, "fps": 23.976, "last_frame": "x", "num_frames": "` + strings.Repeat("9", 300<<10) + `"`, "832x480 2s 32@16 [aspect_ratio fps last_frame num_frames]"},
	} {
		for _, body := range encodings(t, c.model, c.fields) {
			for _, path := range []string{"/v1/videos", "/v1/videos/estimate"} {
				v, response := postLenient[client.Video](t, s, path, body)
				if got := fmt.Sprintf("%s %ss %d@%d %v", v.Size, v.Seconds, v.Frames, v.FPS, v.IgnoredFields); got != c.want {
					t.Errorf("%s %.200q: %s, %s; want %s", path, body, response.Status, got, c.want)
				}
			}
		}
	}
}

func TestCreateVideo_RefusesWhatIsNotOffered(t *testing.T) {
	s := newInputAgent(t)
	first := imageOfSize("image", "1x1")
	for _, c := range []struct{ model, fields, param, want string }{
		{"ltx", `"aspect_ratio": "4:3"`, "aspect_ratio", "available: 16:9, 9:16, 1:1"},
		{"ltx", `"aspect_ratio": "0:0"`, "aspect_ratio", "available: 16:9"},
		{"ltx", `"aspect_ratio": "9:16", "size": "832x480"`, "aspect_ratio", "conflicts with size"},
		{"ltx", `"fps": 60`, "fps", "available: 24, 16"},
		{"ltx", `"fps": 23.976`, "fps", "must be an integer"},
		{"ltx", `"num_frames": 81, "seconds": 2`, "num_frames", "available: 49 (2 s at 24 fps), 33 (2 s at 16 fps)"},
		{"ltx", `"guidance_scale": 11`, "guidance_scale", "between 1 and 10"},
		{"ltx", `"guidance_scale": "NaN"`, "guidance_scale", "must be a number"},
		{"ltx", `"num_inference_steps": 4.5`, "num_inference_steps", "must be an integer"},
		{"ltx", `"num_inference_steps": 0`, "num_inference_steps", "between 1 and 60"},
		{"ltx", `"lora": "../film"`, "lora", "one of anime, film"},
		{"ltx", `"upscale": "maybe"`, "upscale", "true or false"},
		{"ltx", `"audio_prompt": "` + strings.Repeat("a", 101) + `"`, "audio_prompt", "the limit for ltx is 100"},
		{"ltx", `"lora": "` + strings.Repeat("a", 300<<10) + `"`, "lora", "exceeds"},
		{"ltx", `"last_frame": "https://a.example/a.png"`, "last_frame", "send the image in last_frame"},
		{"acme/i2v", `"motion": "slow"`, "input_reference", "send the first frame"},
		{"acme/i2v", first, "motion", "requires this choice input"},
		{"acme/i2v", first + `, "motion": "slow", "lora": "film"`, "lora", "takes aspect_ratio, fps, num_frames, motion"},
	} {
		for _, body := range encodings(t, c.model, c.fields) {
			for _, path := range []string{"/v1/videos", "/v1/videos/estimate"} {
				output, response := postLenient[client.ErrorBody](t, s, path, body)
				if e := output.Error; response.StatusCode != http.StatusBadRequest || e.Param == nil || *e.Param != c.param || !strings.Contains(e.Message, c.want) {
					t.Errorf("%s %.200q: %s %q, want %q", path, body, response.Status, e.Message, c.want)
				}
			}
		}
	}
}

func TestCreateVideo_InputsReachTheRunnerAndARemix(t *testing.T) {
	const (
		wantParams = `{"audio":"42","fps":24,"frames":49,"guidance_scale":4,"height":832,"lora":"film","passes":2,"prompt":"x","seed":7,"steps":40,"upscale":false,"width":480}`
		wantShown  = `{"audio_prompt":"42","guidance_scale":4,"lora":"film","num_inference_steps":40,"passes":2,"upscale":false}`
	)
	s := newInputAgent(t)
	fields := `"num_inference_steps": 40.0, "lora": "film", "upscale": false, "audio_prompt": "42", "guidance_scale": "", `
	for _, body := range encodings(t, "ltx", fields+imageOfSize("last_frame", "1x1")+", "+imageOfSize("image", "9x16")) {
		first, _ := postLenient[client.Video](t, s, "/v1/videos", body)
		s.setState(t, video.ID(first.ID), video.Succeeded, nil)
		remix, _ := send[client.Video](t, s, "POST", "/v1/videos/"+first.ID+"/remix", `{"prompt": "x"}`)
		for _, v := range []client.Video{first, remix} {
			spec := s.specOf(t, v.ID)
			if string(spec.Params) != wantParams || spec.Model != "" || len(spec.Inputs) != 2 || spec.Inputs["last_frame"].Bytes != int64(len(fakePNG+"1x1")) {
				t.Errorf("wrong gang spec: params %s, model %q, inputs %+v", spec.Params, spec.Model, spec.Inputs)
			}
			if shown := string(gang.Encode(v.Inputs)); shown != wantShown || len(v.IgnoredFields) > 0 {
				t.Errorf("the response has inputs %s and ignored fields %v; want all inputs, and none ignored", shown, v.IgnoredFields)
			}
		}
	}
}

func TestRemixVideo_KeepsDefaultsAcrossAReload(t *testing.T) {
	s := newInputAgent(t)
	first, _ := postLenient[client.Video](t, s, "/v1/videos", `{"prompt": "x", "model": "ltx"}`)
	s.setState(t, video.ID(first.ID), video.Succeeded, nil)
	m, err := s.fakeVideos.catalog.Find("ltx")
	if err != nil {
		t.Fatal(err)
	}
	m.Input("guidance_scale").Default = json.RawMessage("9")
	m.FramesPerSecond = 16
	m.FrameRates = []int{16, 24}
	remix, _ := send[client.Video](t, s, "POST", "/v1/videos/"+first.ID+"/remix", `{"prompt": "x"}`)
	if got, want := s.specOf(t, remix.ID).Params, s.specOf(t, first.ID).Params; string(got) != string(want) {
		t.Errorf("the remix has the params %s, want %s", got, want)
	}
}

func TestCreateVideo_ImageInputAsAFormField(t *testing.T) {
	s := newInputAgent(t)
	s.fakeVideos.catalog.Default = "ltx"
	for _, body := range []string{fileForm("last_frame"), formOf(map[string]string{"prompt": "x", "last_frame[image_url]": dataURL(fakePNG)})} {
		if output, _ := postLenient[any](t, s, "/v1/videos", body); string(s.lastRequest.Images["last_frame"].Content) != fakePNG || s.lastRequest.Image != nil {
			t.Errorf("%q: %v", body, output)
		}
	}
	tooLarge := strings.Replace(fileForm("last_frame"), fakePNG, fakePNG+strings.Repeat(" ", 10<<20), 1)
	if output, _ := postLenient[client.ErrorBody](t, s, "/v1/videos", tooLarge); !strings.Contains(output.Error.Message, "exceeds 10 MiB") {
		t.Errorf("response to a large file = %+v, want the size limit", output)
	}
}

func TestEstimateVideo_WorkChangesTimeGPUsAndPrice(t *testing.T) {
	c := newInputAgent(t)
	for want, req := range map[string]client.VideoRequest{
		"1 GPUs, 49 s, 0.49":    {Inputs: map[string]any{"lora": "film", "guidance_scale": 9.5, "upscale": nil}},
		"1 GPUs, 33 s, 0.33":    {FPS: 16},
		"1 GPUs, 24.5 s, 0.245": {Inputs: map[string]any{"passes": 1}},
		"4 GPUs, 49 s, 1.96":    {Inputs: map[string]any{"num_inference_steps": 40}},
		"4 GPUs, 147 s, 5.88":   {Inputs: map[string]any{"num_inference_steps": 40, "upscale": true}},
	} {
		req.Prompt = "x"
		req.Model = "ltx"
		e, err := c.client(t, c.acme).EstimateVideo(t.Context(), req)
		if got := fmt.Sprintf("%d GPUs, %g s, %s", e.GPUs, e.RunSeconds, e.Cost.Amount); got != want {
			t.Errorf("%+v: %s, %v; want %s", req, got, err, want)
		}
	}
}

func TestClient_SendsInputs(t *testing.T) {
	s := newInputAgent(t)
	c := s.client(t, s.acme)
	req := client.VideoRequest{Prompt: "x", Model: "ltx", Seed: new(int64(1<<63 - 1)), Inputs: map[string]any{"last_frame": client.NewImageReference([]byte(fakePNG))}}
	if _, err := c.CreateVideo(t.Context(), req, ""); err != nil || len(s.lastRequest.Images) != 1 || *s.lastRequest.Request.Seed != 1<<63-1 {
		t.Errorf("sent %+v, %v", s.lastRequest, err)
	}
	req.Inputs["prompt"] = "y"
	if _, err := c.CreateVideo(t.Context(), req, ""); err == nil {
		t.Error("CreateVideo accepted an input named prompt")
	}
}

func TestCreateVideo_SeedsOf64Bits(t *testing.T) {
	s := newInputAgent(t)
	for seed, forRunner := range map[string]string{
		"1234567890123456789": "1234567890123456789", "9223372036854775808": "9223372036854775808",
		"18446744073709551615": "18446744073709551615", "-9223372036854775808": "9223372036854775808",
	} {
		for _, body := range encodings(t, "plain", `"seed": `+seed) {
			created, _ := postLenient[client.Video](t, s, "/v1/videos", body)
			s.setState(t, video.ID(created.ID), video.Queued, func(v *video.View) { v.Seed = *v.Request.Seed }) // the fake service always sets the seed 7
			v, _ := send[client.Video](t, s, "GET", "/v1/videos/"+created.ID, "")
			if params := string(s.specOf(t, v.ID).Params); v.SeedString != seed || !strings.Contains(params, `"seed":`+forRunner) {
				t.Errorf("seed %s is shown as %q; params %s", seed, v.SeedString, params)
			}
		}
	}
}

func TestModels_ShowInputs(t *testing.T) {
	s := newInputAgent(t)
	list, _ := send[client.ModelList](t, s, "GET", "/v1/models", "")
	ltx, i2v := list.Data[1], list.Data[2]
	if !slices.Equal(ltx.FPS, []int{24, 16}) || ltx.FrameCounts != "8n+1" || len(ltx.AspectRatios) != 3 || !i2v.RequiresImage || !i2v.TakesImage || !i2v.Strict {
		t.Errorf("got %+v and %+v", ltx, i2v)
	}
	want := `{"name":"num_inference_steps","type":"integer","default":20,"min":1,"max":60,"affects_price":true}`
	if got := string(gang.Encode(ltx.Inputs[1])); got != want {
		t.Errorf("got %s, want %s", got, want)
	}
}

func TestOpenAPI_DescribesModelsOnlyToTheirReaders(t *testing.T) {
	s := newInputAgent(t)
	for _, token := range []string{"", "wrong", s.node} {
		if response, text := call(t, "GET", s.url+"/openapi.json", "", "", "Authorization", "Bearer "+token); response.StatusCode != http.StatusOK || strings.Contains(text, "ltx") {
			t.Errorf("token %q: status %s; want 200 without the model catalog", token, response.Status)
		}
	}
	_, text := call(t, "GET", s.url+"/openapi.json", "", "", "Authorization", "Bearer "+s.acme)
	doc, err := openapi3.NewLoader().LoadFromData([]byte(text))
	if err != nil {
		t.Fatal(err)
	}
	if err := doc.Validate(t.Context()); err != nil {
		t.Fatal(err)
	}
	for _, c := range []struct {
		model, fields string
		valid         bool
	}{
		{"ltx", `"guidance_scale": 4.5, "lora": "film", "fps": 16, "seconds": "5", "last_frame": {"image_url": "a"}`, true},
		{"ltx", `"guidance_scale": 11`, false}, {"ltx", `"lora": "x"`, false}, {"acme_i2v", `"motion": "slow"`, false},
	} {
		var request any
		if err := json.Unmarshal([]byte(`{"prompt": "x", `+c.fields+`}`), &request); err != nil {
			t.Fatal(err)
		}
		if err := doc.Components.Schemas["VideoRequest."+c.model].Value.VisitJSON(request); (err == nil) != c.valid {
			t.Errorf("%+v: %v", c, err)
		}
	}
}
