package videoapi

import (
	"bytes"
	"errors"
	"mime/multipart"
	"net/http"
	"testing"
	"unicode/utf8"

	"github.com/gangd/gangd/internal/api/rest"
	"github.com/gangd/gangd/internal/video"
)

func FuzzVideoBody(f *testing.F) {
	for _, seed := range []string{
		`{"prompt": "a boat", "duration": "8s", "width": 832.0, "height": "480px", "seed": -1, "metadata": {"order": "47"}}`,
		`{"prompt": "a boat", "size": "480p", "input_reference": {"image_url": "data:image/png;base64,iVBORw0KGgo="}}`,
		"--b\r\nContent-Disposition: form-data; name=\"image\"; filename=\"a\"\r\n\r\n\x89PNG\r\n\x1a\n\r\n--b--\r\n",
		"--b\r\nContent-Disposition: form-data; name=\"metadata[a]\"\r\n\r\nb\r\n--b--\r\n",
		`{"aspect_ratio": "16:9", "fps": 16, "num_frames": "80", "my_number": 1.5, "my_text": "a", "my_image": "iVBORw0KGgo=", "model": "ltx"}`,
		`{"prompt": "a", "seed": 1, "extra_body": "{\"extra_params\": {\"seed\": 1.0, \"fps\": 16}}", "style": [{"a": 1}], "extra_args.size": null}`,
		"--b\r\nContent-Disposition: form-data; name=\"extra_body[extra_params][seed]\"\r\n\r\n7\r\n--b--\r\n",
	} {
		f.Add([]byte(seed))
	}
	catalog := &video.Catalog{Default: "wan", Models: []video.Model{{Name: "wan", Sizes: []video.Size{{Width: 832, Height: 480}}, Seconds: []int{5}, FramesPerSecond: 16}}}
	ltx := catalog.Models[0]
	ltx.Name = "ltx"
	for _, kind := range []video.InputType{video.InputNumber, video.InputInteger, video.InputBoolean, video.InputText, video.InputChoice, video.InputImage} {
		ltx.Inputs = append(ltx.Inputs, video.ModelInput{Name: "my_" + string(kind), Type: kind})
	}
	catalog.Models = append(catalog.Models, ltx)
	f.Fuzz(func(t *testing.T, src []byte) {
		body := newVideoBody(catalog)
		var err error
		if bytes.HasPrefix(src, []byte("--")) {
			err = body.readForm(multipart.NewReader(bytes.NewReader(src), "b"))
		} else {
			err = body.readJSON(bytes.NewReader(src))
		}
		var r video.Request
		if err == nil {
			r, _, err = body.parseRequest()
		}
		if p, ok := errors.AsType[*rest.Problem](err); err != nil && (!ok || p.Status != http.StatusBadRequest) {
			t.Errorf("error = %v, want a 400", err)
		}
		if !utf8.ValidString(r.Prompt) || r.Seed != nil && *r.Seed == randomSeed && !r.UnsignedSeed {
			t.Errorf("parsed an invalid prompt or seed: %+v", r)
		}
	})
}
