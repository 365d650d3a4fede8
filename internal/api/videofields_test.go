package api

import (
	"encoding/base64"
	"encoding/json"
	"net/http"
	"net/http/httptest"
	"reflect"
	"slices"
	"strings"
	"testing"

	"github.com/gangd/gangd/gangd/client"
	"github.com/gangd/gangd/internal/gang"
	"github.com/gangd/gangd/internal/video"
)

const (
	maxImageBytes = 10 << 20
	byteOrderMark = "\ufeff"
)

// postLenient is like send for a POST, but skips the check against the OpenAPI document, which has only the canonical
// spellings of fields.
func postLenient[T any](t *testing.T, s *videoAgent, path, body string) (out T, response *http.Response) {
	t.Helper()
	r := httptest.NewRequest("POST", path, strings.NewReader(body))
	w := httptest.NewRecorder()
	r.Header = http.Header{"Authorization": {"Bearer " + s.acme}, "Content-Type": {"application/json"}}
	if strings.HasPrefix(body, "--") {
		r.Header.Set("Content-Type", "multipart/form-data; boundary=b")
	}
	s.server.Handler().ServeHTTP(w, r)
	if err := json.Unmarshal(w.Body.Bytes(), &out); err != nil {
		t.Fatal(err)
	}
	return out, w.Result()
}

func dataURL(content string) string { return client.NewImageReference([]byte(content)).ImageURL }

// fileForm is a form with a prompt and an uploaded image.
func fileForm(field string) string {
	return strings.Replace(formOf(map[string]string{"prompt": "x", "input_reference": fakePNG}), "input_reference", field, 1)
}

var equivalentRequests = []string{
	`{"prompt": "café", "size": "832x480", "seconds": 8}`,
	byteOrderMark + `{"prompt": "café", "size": "832x480", "seconds": 8.0}` + "\r\n",
	`{"prompt": "café", "width": 832, "height": 480, "duration": 8, "seed": -1}`,
	`{"Prompt": "café", "width": "832px", "height": 4.8e2, "size": "auto", "duration": "8s", "seed": "-1"}`,
	`{"prompt": "café", "size": "832*480", "width": 832, "seconds": "8.00", "duration": "8 seconds"}`,
	`{"prompt": "café", "size": " 832 × 480 ", "seconds": " 8", "seed": null, "image": null, "image_url": ""}`,
	`{"prompt": "café", "size": "480P", "seconds": "8"}`,
	formOf(map[string]string{"prompt": byteOrderMark + "café", "size": "832X480", "duration": "8.0", "seed": ""}),
}

func TestCreateVideo_AcceptsEquivalentSpellings(t *testing.T) {
	s := newVideoAgent(t)
	want := video.Request{Prompt: "café", Size: "832x480", Seconds: 8}
	for _, body := range equivalentRequests {
		v, response := postLenient[client.Video](t, s, "/v1/videos", body)
		if response.StatusCode != http.StatusOK || !reflect.DeepEqual(s.lastRequest.Request, want) || v.IgnoredFields != nil || v.Seed != 7 {
			t.Errorf("%s: %s, read as %+v; response %+v", body, response.Status, s.lastRequest.Request, v)
		}
	}
	for text, want := range map[string]int64{"0": 0, "-2": -2, `"42"`: 42, "9223372036854775807.0": 1<<63 - 1} {
		postLenient[any](t, s, "/v1/videos", `{"prompt": "x", "seed": `+text+`}`)
		if got := s.lastRequest.Request.Seed; got == nil || *got != want {
			t.Errorf("seed %s was parsed incorrectly", text)
		}
	}
}

func TestCreateVideo_AcceptsEveryImageEncoding(t *testing.T) {
	s := newVideoAgent(t)
	largest := fakePNG + strings.Repeat("\xff", maxImageBytes-len(fakePNG))
	for _, c := range []struct{ body, want string }{
		{fileForm("image"), fakePNG},
		{fileForm("image[]"), fakePNG},
		{`{"prompt": "x", "image_url": "` + dataURL(fakePNG) + `"}`, fakePNG},
		{`{"prompt": "x", "image_url": {"url": "` + dataURL(fakePNG) + `"}, "input_reference": "` + dataURL(fakePNG) + `"}`, fakePNG},
		{`{"prompt": "x", "image": "` + base64.RawURLEncoding.EncodeToString([]byte(fakePNG+"\xff")) + `\n"}`, fakePNG + "\xff"},
		{`{"prompt": "x", "input_reference": {"image_url": "` + dataURL(largest) + `"}}`, largest},
		{formOf(map[string]string{"prompt": "x", "input_reference[image_url]": dataURL(largest)}), largest},
	} {
		if output, response := postLenient[any](t, s, "/v1/videos", c.body); response.StatusCode != http.StatusOK || string(s.lastRequest.Image) != c.want {
			t.Errorf("%.120q: the service got an image of %d bytes, want the whole image; response %v", c.body, len(s.lastRequest.Image), output)
		}
	}
}

func TestCreateVideo_ExplainsAmbiguousRequests(t *testing.T) {
	s := newVideoAgent(t)
	with := func(fields string) string { return `{"prompt": "x", ` + fields + `}` }
	for _, c := range []struct{ body, want string }{
		{with(`"size": "1280x720", "width": 832, "height": 480`), "size (1280x720) conflicts with width"},
		{with(`"size": "1280x720", "height": 480`), "conflicts with height"},
		{with(`"width": 832`), "sent together"},
		{with(`"size": "1080p"`), "available: 1280x720"},
		{with(`"seconds": 4, "duration": 8`), "seconds (4) conflicts with duration"},
		{with(`"seconds": 4.05`), "must be an integer"},
		{with(`"duration": "4m"`), "must be an integer"},
		{with(`"seed": 18446744073709551616`), "out of range"},
		{with(`"image": "boat.png"`), "input_reference"},
		{with(`"image": "` + dataURL(fakePNG) + `", "image_url": "` + dataURL(fakePNG+"2") + `"`), "different images"},
		{with(`"image": "` + dataURL(fakePNG+strings.Repeat(" ", maxImageBytes)) + `"`), "exceeds 10 MiB"},
		{with(strings.Repeat(`"a": 1,`, 1000) + `"b": 1`), "more than 256 fields"},
		{with(`"metadata": {` + strings.Repeat(`"a": "",`, 40_000) + `"b": ""}`), "exceeds 256 KiB"},
		{`{"prompt": " \n\u00a0\u200b"}`, "must not be empty"},
		{`{"prompt": "x"`, "invalid request body"},
		{"{\"prompt\": \"caf\xe9\"}", "not UTF-8"},
		{formOf(map[string]string{"prompt": "caf\xe9"}), "not UTF-8"},
		{"\xff\xfe{\x00}\x00", "not UTF-8"},
	} {
		if output, response := postLenient[client.ErrorBody](t, s, "/v1/videos", c.body); response.StatusCode != http.StatusBadRequest || !strings.Contains(output.Error.Message, c.want) {
			t.Errorf("%.100q: %s %q, want %q", c.body, response.Status, output.Error.Message, c.want)
		}
	}
}

func TestCreateVideo_ListsIgnoredFields(t *testing.T) {
	s := newVideoAgent(t)
	s.setState(t, s.ourVideo, video.Succeeded, nil)
	for _, path := range []string{"/v1/videos", "/v1/videos/estimate", "/v1/videos/" + string(s.ourVideo) + "/remix"} {
		for _, body := range []string{`{"prompt": "x", "style": {"a": 1}}`, fileForm("style")} {
			if v, response := postLenient[client.Video](t, s, path, body); !slices.Equal(v.IgnoredFields, []string{"style"}) {
				t.Errorf("%s: %s, ignored %v; want [style]", path, response.Status, v.IgnoredFields)
			}
		}
	}
}

func TestSDKRoutes_ReturnNotImplemented(t *testing.T) {
	s := newVideoAgent(t)
	for path, method := range map[string]string{"edits": "POST", "extensions": "POST", "characters": "POST", "characters/char_1": "GET"} {
		if output, response := send[client.ErrorBody](t, s, method, "/v1/videos/"+path, ""); output.Error.Code != client.CodeNotImplemented {
			t.Errorf("%s: %s %+v, want not_implemented", path, response.Status, output)
		}
	}
}

func TestCreateVideo_RetryAfterRefusalIsNotAReplay(t *testing.T) {
	for cause, wantReplay := range map[error]bool{gang.ErrOverloaded: false, gang.ErrNotLeading: false, gang.ErrOutcomeUnknown: true} {
		s := newVideoAgent(t)
		attempt := func(count string, fail error) string {
			s.fail = fail
			v, _ := send[client.Video](t, s, "POST", "/v1/videos", `{"prompt": "a boat"}`, "X-Stainless-Retry-Count", count)
			return v.ID
		}
		attempt("0", cause)
		attempt("1", gang.ErrNotLeading)
		if id := attempt("2", nil); id == "" || (id == string(s.ourVideo)) != wantReplay {
			t.Errorf("after %q, got video %q; the earlier one is %s", cause, id, s.ourVideo)
		}
	}
}
