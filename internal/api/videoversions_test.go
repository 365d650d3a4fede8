package api

import (
	"context"
	"encoding/json"
	"fmt"
	"net/http"
	"strings"
	"testing"

	"github.com/gangd/gangd/gangd/client"
	"github.com/gangd/gangd/internal/fleet/catalog"
	"github.com/gangd/gangd/internal/gang"
	"github.com/gangd/gangd/internal/video"
)

// pushedWeights is the registry of fakeVideos. Its only name is "tuned".
var pushedWeights = catalog.Model{Name: "tuned", Current: strings.Repeat("a", 64), Versions: []catalog.Version{
	{Digest: strings.Repeat("a", 64)}, {Digest: "b184" + strings.Repeat("0", 60)},
	{Digest: "cccc" + strings.Repeat("1", 60)}, {Digest: "cccc" + strings.Repeat("2", 60)},
}}

func findWeights(ref string) (gang.Pins, error) {
	name, version := gang.SplitModel(ref)
	if name != pushedWeights.Name {
		return nil, gang.RefuseField("model", "model %q is not in the registry", name)
	}
	digest, err := pushedWeights.Find(version)
	if err != nil {
		return nil, gang.RefuseField("version", "%v", err)
	}
	return gang.Pins{pushedWeights.Pin(digest)}, nil
}

func (s *fakeVideos) CheckWeights(_ context.Context, weights string) error {
	_, err := findWeights(weights)
	return err
}

func (s *fakeVideos) Limits(tenant string) video.Limits {
	return video.Limits{ChooseVersion: tenant == s.choosingTenant}
}

// newVersionedAgent has the default model wan-2.2, whose weights are pushed as "tuned", and "plain" without weights.
func newVersionedAgent(t *testing.T) *videoAgent {
	s := newVideoAgent(t)
	c := s.Catalog()
	c.Models = append(c.Models, c.Models[0])
	c.Models[0].Weights = "tuned"
	c.Models[1].Name = "plain"
	s.catalog = c
	return s
}

func (s *videoAgent) postAs(t *testing.T, token, path, body string, headers ...string) (status int, text string) {
	t.Helper()
	kind := "application/json"
	if strings.HasPrefix(body, "--") {
		kind = "multipart/form-data; boundary=b"
	}
	response, text := call(t, "POST", s.url+path, kind, body, append(headers, "Authorization", "Bearer "+token)...)
	return response.StatusCode, text
}

func requestFor(model string) string { return fmt.Sprintf(`{"prompt": "a boat", "model": %q}`, model) }

func TestCreateVideo_NamesAVersion(t *testing.T) {
	s := newVersionedAgent(t)
	s.choosingTenant = "acme"
	for model, want := range map[string]string{
		"wan-2.2@b184":         "wan-2.2@b18400000000",
		"wan@b184":             "wan-2.2@b18400000000",
		"tuned@b184":           "wan-2.2@b18400000000",
		"wan-2.2@b18400000000": "wan-2.2@b18400000000",
		"wan@cccc2":            "wan-2.2@cccc22222222",
		"wan":                  "wan-2.2@aaaaaaaaaaaa",
		"plain":                "plain",
	} {
		for _, token := range []string{s.operator, s.acme} {
			status, text := s.postAs(t, token, "/v1/videos", requestFor(model))
			var v client.Video
			_ = json.Unmarshal([]byte(text), &v)
			if status != http.StatusOK || v.Version != want || v.Model != model || v.ModelVersion != gang.ModelName(want) {
				t.Errorf("%s: %d %s; want version %s", model, status, text, want)
			}
		}
	}
}

func TestCreateVideo_RefusesAVersionThatCannotBeFound(t *testing.T) {
	s := newVersionedAgent(t)
	s.choosingTenant = "acme"
	for model, want := range map[string]string{
		"wan@dead":      "tuned@dead is not in the registry",
		"wan@cccc":      "several versions",
		"plain@b184":    "not in the registry",
		"sora@b184":     "unknown model",
		"wan@b18":       "is not NAME@VERSION",
		"wan@":          "is not NAME@VERSION",
		"@b184":         "is not NAME@VERSION",
		"wan@latest":    "is not NAME@VERSION",
		"wan@aaaa@b184": "is not NAME@VERSION",
	} {
		for _, path := range []string{"/v1/videos", "/v1/videos/estimate"} {
			got, response := send[client.ErrorBody](t, s, "POST", path, requestFor(model))
			if response.StatusCode != http.StatusBadRequest || !strings.Contains(got.Error.Message, want) {
				t.Errorf("%s with %s: %s %+v; want 400 with %q", path, model, response.Status, got.Error, want)
			}
		}
		if _, response := send[client.ErrorBody](t, s, "GET", "/v1/models/"+model, ""); response.StatusCode != http.StatusNotFound {
			t.Errorf("GET the model %s: %s, want 404", model, response.Status)
		}
	}
}

func TestCreateVideo_HidesVersionsFromOtherTenants(t *testing.T) {
	s := newVersionedAgent(t)
	s.choosingTenant = "acme"
	original, _ := send[client.Video](t, s, "POST", "/v1/videos", requestFor("wan@b184"), "Idempotency-Key", "first")
	s.setState(t, video.ID(original.ID), video.Succeeded, nil)
	remixPath := "/v1/videos/" + original.ID + "/remix"
	if remix, _ := send[client.Video](t, s, "POST", remixPath, `{"prompt": "a raft"}`); remix.Version != "wan-2.2@b18400000000" {
		t.Errorf("the remix has version %q, want the original's", remix.Version)
	}
	if remix, _ := postLenient[client.Video](t, s, remixPath, requestFor("wan@cccc1")); remix.Version != "wan-2.2@cccc11111111" || remix.IgnoredFields != nil {
		t.Errorf("the remix has version %q and ignores %v, want the version that it named", remix.Version, remix.IgnoredFields)
	}

	s.choosingTenant = "other"
	s.setState(t, s.ourVideo, video.Succeeded, nil)
	messages := make(map[string]bool)
	refused := func(method, path, body string, headers ...string) {
		t.Helper()
		got, response := send[client.ErrorBody](t, s, method, path, body, headers...)
		if response.StatusCode != http.StatusForbidden {
			t.Errorf("%s %s %s: %s, want 403", method, path, body, response.Status)
		}
		messages[got.Error.Message] = true
	}
	refused("POST", remixPath, `{"prompt": "a raft"}`)
	refused("POST", "/v1/videos", requestFor("wan@b184"), "Idempotency-Key", "first")
	refused("POST", "/v1/videos", `{"prompt": "a boat", "model": "wan@b184", "tenant": "other"}`)
	for _, model := range []string{"wan@b184", "wan@aaaa", "wan@dead", "wan@cccc", "tuned@b184", "plain@b184", "sora@b184", "wan@"} {
		refused("GET", "/v1/models/"+model, "")
		for _, path := range []string{"/v1/videos", "/v1/videos/estimate", "/v1/videos/" + string(s.ourVideo) + "/remix"} {
			refused("POST", path, requestFor(model))
			refused("POST", path, formOf(map[string]string{"prompt": "a boat", "extra_body[model]": model}))
			refused("POST", path, formOf(map[string]string{"prompt": "a boat", "MODEL": model, "size": "1x1"}))
		}
	}
	if len(messages) != 1 {
		t.Errorf("the refusals differ: %v", messages)
	}
}

// A tenant must not be able to stay on a candidate by remixing a video that a rollout gave to it.
func TestRemixVideo_DoesNotKeepARoutedVersion(t *testing.T) {
	s := newVersionedAgent(t)
	s.setState(t, s.ourVideo, video.Succeeded, func(v *video.View) { v.Plan.Gang.Pins, _ = findWeights("tuned@b184") })
	remix, response := send[client.Video](t, s, "POST", "/v1/videos/"+string(s.ourVideo)+"/remix", `{"prompt": "a raft"}`)
	if remix.Version != "wan-2.2@aaaaaaaaaaaa" {
		t.Errorf("%s: the remix has version %q, want the current one", response.Status, remix.Version)
	}
}

func TestRemixVideo_RefusesAVersionOfAnotherModel(t *testing.T) {
	s := newVersionedAgent(t)
	s.choosingTenant = "acme"
	s.setState(t, s.ourVideo, video.Succeeded, func(v *video.View) { v.Plan.Model = "plain" })
	for _, model := range []string{"wan-2.2@b184", "wan@b184", "tuned@b184"} {
		got, response := postLenient[client.ErrorBody](t, s, "/v1/videos/"+string(s.ourVideo)+"/remix", requestFor(model))
		if response.StatusCode != http.StatusBadRequest || !strings.Contains(got.Error.Message, "plain@VERSION") {
			t.Errorf("%s: %s %q, want a refusal that names the original's model", model, response.Status, got.Error.Message)
		}
	}
}
