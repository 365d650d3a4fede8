package api

import (
	"bufio"
	"context"
	"encoding/base64"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"maps"
	"mime/multipart"
	"net/http"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/gangd/gangd/gangd/client"
	"github.com/gangd/gangd/internal/api/videoapi"
	"github.com/gangd/gangd/internal/gang"
	"github.com/gangd/gangd/internal/video"
)

// videoAgent is a securedAgent with a video service. acme and the other tenant have one video each.
type videoAgent struct {
	*securedAgent
	*fakeVideos
	ourVideo, theirVideo video.ID
}

func newVideoAgent(t testing.TB, adjust ...func(*Server)) *videoAgent {
	t.Helper()
	s := &videoAgent{fakeVideos: newFakeVideos()}
	s.securedAgent = newSecuredAgentWith(t, Options{Videos: s.fakeVideos, Webhooks: s.fakeVideos}, adjust...)
	for tenant, id := range map[string]*video.ID{"acme": &s.ourVideo, "other": &s.theirVideo} {
		v, _, err := s.Create(t.Context(), video.Submission{Tenant: tenant, Key: "k", Request: video.Request{Prompt: "a boat"}})
		if err != nil {
			t.Fatal(err)
		}
		*id = v.ID
	}
	return s
}

// setState changes a video's state, and applies change to it.
func (s *videoAgent) setState(t *testing.T, id video.ID, state video.State, change func(*video.View)) {
	t.Helper()
	if err := s.find(id, func(_ int, v *video.View) {
		v.State = state
		v.Updated++
		if state.Terminal() {
			v.Ended = 1796085460000
		}
		if state == video.Succeeded {
			v.Started = 1796085400000
			v.Progress = 100
			v.Files = &video.Files{Video: gang.Artifact{Key: "v", SHA256: "abc", ContentType: "video/mp4"}, Thumbnail: &gang.Artifact{Key: "t", SHA256: "def", ContentType: "image/jpeg"}}
		}
		if change != nil {
			change(v)
		}
	}); err != nil {
		t.Fatal(err)
	}
	select {
	case s.changed <- struct{}{}:
	default:
	}
}

// send makes a request as acme, and decodes the response.
func send[T any](t *testing.T, s *videoAgent, method, path, body string, headers ...string) (out T, response *http.Response) {
	t.Helper()
	kind := "application/json"
	if strings.HasPrefix(body, "--") {
		kind = "multipart/form-data; boundary=b"
	}
	response, text := call(t, method, s.url+path, kind, body, append(headers, "Authorization", "Bearer "+s.acme)...)
	if err := json.Unmarshal([]byte(text), &out); err != nil {
		t.Fatalf("%s %s: %s %q: %v", method, path, response.Status, text, err)
	}
	return out, response
}

// formOf encodes a multipart form, with the fields sorted by name. input_reference is a file unless its value is JSON.
func formOf(fields map[string]string) string {
	var b strings.Builder
	w := multipart.NewWriter(&b)
	_ = w.SetBoundary("b")
	for _, name := range slices.Sorted(maps.Keys(fields)) {
		value := fields[name]
		add := w.CreateFormField
		if name == "input_reference" && !strings.HasPrefix(value, "{") {
			add = func(name string) (io.Writer, error) { return w.CreateFormFile(name, "first") } // as application/octet-stream
		}
		part, _ := add(name)
		_, _ = io.WriteString(part, value)
	}
	_ = w.Close()
	return b.String()
}

func TestCreateVideo_AcceptsTheRequestsOfOpenAIsClients(t *testing.T) {
	imageURL := "data:image/png;base64," + base64.StdEncoding.EncodeToString([]byte(fakePNG))
	for name, body := range map[string]string{
		"JSON":                       `{"prompt": "a boat", "model": "wan", "seconds": "8", "size": "832x480", "seed": 5, "metadata": {"order": "47"}, "input_reference": {"image_url": "` + imageURL + `"}}`,
		"JSON with numbers":          `{"prompt": "a boat", "model": "wan", "seconds": 8, "size": "832x480", "seed": 5, "metadata": {"order": "47"}, "input_reference": {"image_url": "` + imageURL + `"}}`,
		"a form with a file":         formOf(map[string]string{"prompt": "a boat", "model": "wan", "seconds": "8", "size": "832x480", "seed": "5", "metadata": `{"order": "47"}`, "input_reference": fakePNG}),
		"a form with bracketed keys": formOf(map[string]string{"prompt": "a boat", "model": "wan", "seconds": "8", "size": "832x480", "seed": "5", "metadata[order]": "47", "input_reference[image_url]": imageURL}),
		"a form with JSON in it":     formOf(map[string]string{"prompt": "a boat", "model": "wan", "seconds": "8", "size": "832x480", "seed": "5", "metadata": `{"order": "47"}`, "input_reference": `{"image_url": "` + imageURL + `"}`}),
	} {
		t.Run(name, func(t *testing.T) {
			s := newVideoAgent(t)
			v, response := send[client.Video](t, s, "POST", "/v1/videos", body)
			if response.StatusCode != http.StatusOK || v.Status != client.VideoQueued || v.Seconds != "8" || v.Size != "832x480" || v.Model != "wan" || v.Tenant != "acme" || v.Metadata["order"] != "47" {
				t.Errorf("%s: %+v", response.Status, v)
			}
			if a := s.lastRequest; string(a.Image) != fakePNG || a.ImageType != "image/png" || *a.Request.Seed != 5 {
				t.Errorf("the service got %+v, want the PNG and seed 5", a)
			}
			h := response.Header
			if h.Get("Location") != "/v1/videos/"+v.ID || h.Get("Openai-Poll-After-Ms") != "2000" || h.Get("X-Ratelimit-Remaining-Requests") != "59" || h.Get("X-Ratelimit-Reset-Requests") != "1s" {
				t.Errorf("headers = %v, want Location, the polling interval and the rate limit", h)
			}
		})
	}
}

// An invalid request gets an error that names the field, and that SDKs do not retry.
func TestCreateVideo_RefusesInvalidRequests(t *testing.T) {
	s := newVideoAgent(t)
	whole := formOf(map[string]string{"prompt": "a boat"})
	for name, c := range map[string]struct {
		body   string
		status int
		param  string
	}{
		"no prompt":               {`{}`, 400, "prompt"},
		"no such model":           {`{"prompt": "x", "model": "sora-2"}`, 400, "model"},
		"no such size":            {`{"prompt": "x", "size": "1x1"}`, 400, "size"},
		"no such tier":            {`{"prompt": "x", "tier": "gold"}`, 400, "tier"},
		"a numeric prompt":        {`{"prompt": 5}`, 400, "prompt"},
		"non-numeric seconds":     {`{"prompt": "x", "seconds": "four"}`, 400, "seconds"},
		"a non-numeric seed":      {formOf(map[string]string{"prompt": "x", "seed": "five"}), 400, "seed"},
		"a remote image URL":      {`{"prompt": "x", "input_reference": {"image_url": "http://127.0.0.1:10999/latest"}}`, 400, "input_reference"},
		"a file ID":               {`{"prompt": "x", "input_reference": {"file_id": "file_1"}}`, 400, "input_reference"},
		"invalid base64":          {`{"prompt": "x", "input_reference": {"image_url": "data:image/png;base64,%%"}}`, 400, "input_reference"},
		"HTML as an image":        {formOf(map[string]string{"prompt": "x", "input_reference": "<html><script>"}), 400, "input_reference"},
		"an empty image":          {formOf(map[string]string{"prompt": "x", "input_reference": ""}), 400, "input_reference"},
		"an image of 11 MiB":      {formOf(map[string]string{"prompt": "x", "input_reference": fakePNG + strings.Repeat(" ", 11<<20)}), 400, "input_reference"},
		"a field of 65 KiB":       {formOf(map[string]string{"prompt": strings.Repeat("x", 65<<10)}), 400, "prompt"},
		"another tenant":          {`{"prompt": "x", "tenant": "other"}`, 400, "tenant"},
		"an internal webhook URL": {`{"prompt": "x", "webhook_url": "http://127.0.0.1:8500/"}`, 400, "webhook_url"},
		"invalid JSON":            {`prompt=x`, 400, ""},
		"a truncated form":        {whole[:len(whole)-8], 400, ""},
		"a body of 17 MiB":        {`{"prompt": "` + strings.Repeat("x", 17<<20) + `"}`, 413, ""},
	} {
		t.Run(name, func(t *testing.T) {
			output, response := send[client.ErrorBody](t, s, "POST", "/v1/videos", c.body)
			if output.Error.Param == nil {
				output.Error.Param = new(string)
			}
			if response.StatusCode != c.status || *output.Error.Param != c.param || output.Error.Message == "" || response.Header.Get("X-Should-Retry") != "false" {
				t.Errorf("%s: %+v", response.Status, output)
			}
		})
	}
	if response, _ := call(t, "POST", s.url+"/v1/videos", "text/plain", "a boat", "Authorization", "Bearer "+s.acme); response.StatusCode != 415 {
		t.Errorf("plain text: %s, want 415", response.Status)
	}
	if len(s.all) != 2 {
		t.Errorf("%d videos were accepted", len(s.all)-2)
	}
}

// OpenAI's clients retry failed requests unless the response tells them not to.
func TestVideoLimits_SetRetryHeaders(t *testing.T) {
	s := newVideoAgent(t)
	for _, c := range []struct {
		fail        error
		status      int
		code, retry string
	}{
		{&video.LimitError{Reason: "60 a minute", RetryAfter: 1500 * time.Millisecond}, 429, "rate_limit_exceeded", "1"},
		{&video.LimitError{Quota: true, Reason: "50 USD a day", RetryAfter: time.Hour}, 429, "insufficient_quota", ""},
		{fmt.Errorf("ask: %w", gang.ErrOverloaded), 429, client.CodeOverloaded, "1"},
		{fmt.Errorf("store the image: %w", gang.ErrNotNow), 503, client.CodeNotNow, "1"},
		{errors.New("a secret of the house"), 500, client.CodeInternal, ""},
	} {
		s.fail = c.fail
		output, response := send[client.ErrorBody](t, s, "POST", "/v1/videos", `{"prompt": "x"}`)
		if response.StatusCode != c.status || output.Error.Code != c.code || response.Header.Get("Retry-After") != c.retry || (response.Header.Get("X-Should-Retry") == "false") != (c.retry == "") {
			t.Errorf("%v: %s %+v %v", c.fail, response.Status, output, response.Header)
		}
	}
}

func TestCreateVideo_IsIdempotent(t *testing.T) {
	s := newVideoAgent(t)
	first, _ := send[client.Video](t, s, "POST", "/v1/videos", `{"prompt": "a cat"}`, "Idempotency-Key", "1")
	for name, headers := range map[string][]string{"the same key": {"Idempotency-Key", "1"}, "a keyless retry with the same content": {"X-Stainless-Retry-Count", "1"}} {
		if again, response := send[client.Video](t, s, "POST", "/v1/videos", `{"prompt": "a cat"}`, headers...); again.ID != first.ID || response.Header.Get("Idempotent-Replayed") != "true" {
			t.Errorf("%s: got %+v with headers %v, want a replay of the first video", name, again, response.Header)
		}
	}
	if output, response := send[client.ErrorBody](t, s, "POST", "/v1/videos", `{"prompt": "a dog"}`, "Idempotency-Key", "1"); response.StatusCode != 422 || output.Error.Code != "idempotency_key_reused" {
		t.Errorf("a different request with the same key = %s %+v, want 422", response.Status, output)
	}
	for name, headers := range map[string][]string{"": nil, ", on a retry with a different key": {"Idempotency-Key", "2", "X-Stainless-Retry-Count", "1"}} {
		if other, _ := send[client.Video](t, s, "POST", "/v1/videos", `{"prompt": "a cat"}`, headers...); other.ID == first.ID {
			t.Errorf("an identical request got the first video instead of a new one%s", name)
		}
	}
	if output, response := send[client.ErrorBody](t, s, "POST", "/v1/videos", `{"prompt": "x"}`, "Idempotency-Key", strings.Repeat("k", 300)); response.StatusCode != 400 {
		t.Errorf("an overlong key = %s %+v, want 400", response.Status, output)
	}
}

// Every stage maps to one of the four statuses that OpenAI's clients know.
func TestGetVideo_MapsStagesToStatuses(t *testing.T) {
	for state, want := range map[video.State]client.VideoStatus{
		video.Queued: client.VideoQueued, video.Moderating: client.VideoQueued, video.Scheduled: client.VideoQueued, video.Running: client.VideoInProgress, video.Validating: client.VideoInProgress,
		video.Publishing: client.VideoInProgress, video.Succeeded: client.VideoCompleted, video.Failed: client.VideoFailed, video.Cancelled: client.VideoFailed, video.Rejected: client.VideoFailed, video.Expired: client.VideoFailed,
	} {
		s := newVideoAgent(t)
		s.setWait(video.Wait{Cause: video.CauseGPUs, Position: 4})
		s.setState(t, s.ourVideo, state, func(v *video.View) {
			if want == client.VideoInProgress {
				v.Started = 1
			}
			if want == client.VideoFailed {
				v.Failure = &video.Failure{Code: string(state), Message: "it is so"}
			}
		})
		v, response := send[client.Video](t, s, "GET", "/v1/videos/"+string(s.ourVideo), "")
		if v.Status != want || string(v.Stage) != string(state) || (v.Outcome != nil) != state.Terminal() || (v.Error != nil) != (want == client.VideoFailed) {
			t.Errorf("%s: %+v", state, v)
		}
		if polls := response.Header.Get("Openai-Poll-After-Ms") != ""; polls == state.Terminal() {
			t.Errorf("%s: has a polling interval = %v, want one only while unfinished", state, polls)
		}
		if waits := want == client.VideoQueued; waits != (v.QueuePosition == 4 && v.Reason == "waiting for GPUs") && state != video.Running && state != video.Validating {
			t.Errorf("%s: %q at position %d", state, v.Reason, v.QueuePosition)
		}
		if (len(v.Links) == 2) != (state == video.Succeeded) {
			t.Errorf("%s: links %v, want links only after success", state, v.Links)
		}
	}
}

func TestListVideos_Paginates(t *testing.T) {
	s := newVideoAgent(t)
	all := []video.ID{s.ourVideo}
	for i := range 4 {
		v, _ := send[client.Video](t, s, "POST", "/v1/videos", fmt.Sprintf(`{"prompt": "cat %d"}`, i))
		all = append(all, video.ID(v.ID))
	}
	for _, order := range []string{"asc", "desc"} {
		var got []video.ID
		after := ""
		pages := 0
		for more := true; more; pages++ {
			page, _ := send[client.VideoList](t, s, "GET", "/v1/videos?limit=2&order="+order+after, "")
			for _, v := range page.Data {
				got = append(got, video.ID(v.ID))
			}
			more = page.HasMore
			after = "&after=" + string(*page.LastID)
		}
		if order == "desc" {
			slices.Reverse(got)
		}
		if !slices.Equal(got, all) || pages != 3 {
			t.Errorf("%s: %d pages with %v, want %v", order, pages, got, all)
		}
	}
	for _, query := range []string{"limit=0", "limit=101", "limit=x", "order=up", "after=x", "after=" + string(s.theirVideo)} {
		if output, response := send[client.ErrorBody](t, s, "GET", "/v1/videos?"+query, ""); response.StatusCode != 400 || !strings.HasPrefix(query, *output.Error.Param) {
			t.Errorf("%s: %s %+v", query, response.Status, output)
		}
	}
}

func TestCancelVideo_StatusDependsOnState(t *testing.T) {
	s := newVideoAgent(t)
	path := "/v1/videos/" + string(s.ourVideo) + "/cancel"
	for _, want := range []int{202, 200} {
		if v, response := send[client.Video](t, s, "POST", path, ""); response.StatusCode != want || !strings.Contains(v.Reason, "cancelled") {
			t.Errorf("%s %+v, want %d", response.Status, v, want)
		}
	}
	for state, want := range map[video.State]int{video.Cancelled: 200, video.Succeeded: 409, video.Failed: 409} {
		s.setState(t, s.ourVideo, state, nil)
		if _, response := send[any](t, s, "POST", path, ""); response.StatusCode != want || (response.Header.Get("X-Should-Retry") == "false") != (want == 409) {
			t.Errorf("cancelling a video that is %s returned the wrong status or retry header: %s", state, response.Status)
		}
	}
}

func TestDeleteVideo_RemovesTheVideo(t *testing.T) {
	s := newVideoAgent(t)
	path := "/v1/videos/" + string(s.ourVideo)
	if output, response := send[videoapi.Deleted](t, s, "DELETE", path, ""); response.StatusCode != 200 || output != (videoapi.Deleted{ID: string(s.ourVideo), Object: "video.deleted", Deleted: true}) {
		t.Errorf("%s %+v", response.Status, output)
	}
	for _, method := range []string{"GET", "DELETE"} {
		if _, response := send[client.ErrorBody](t, s, method, path, ""); response.StatusCode != 404 {
			t.Errorf("%s after the deletion = %s, want 404", method, response.Status)
		}
	}
}

// A remix changes only the prompt. It keeps the seed, size, model and first image.
func TestRemixVideo_ChangesOnlyThePrompt(t *testing.T) {
	s := newVideoAgent(t)
	old, _ := send[client.Video](t, s, "POST", "/v1/videos", formOf(map[string]string{"prompt": "a boat", "size": "832x480", "input_reference": fakePNG}))
	path := "/v1/videos/" + old.ID + "/remix"
	if output, response := send[client.ErrorBody](t, s, "POST", path, `{"prompt": "a red boat"}`); response.StatusCode != 409 || output.Error.Code != "not_completed" {
		t.Errorf("remix of an unfinished video = %s %+v, want 409", response.Status, output)
	}
	s.setState(t, video.ID(old.ID), video.Succeeded, nil)
	for _, body := range []string{`{"prompt": "a red boat"}`, formOf(map[string]string{"prompt": "a blue boat"})} {
		v, response := send[client.Video](t, s, "POST", path, body)
		if response.StatusCode != 200 || *v.RemixedFrom != old.ID || v.Size != old.Size || !strings.Contains(body, v.Prompt) {
			t.Errorf("%s %+v", response.Status, v)
		}
		if a := s.lastRequest; string(a.Image) != fakePNG || *a.Request.Seed != 7 || a.Request.Model != "wan-2.2" {
			t.Errorf("the service got %+v, want the original's image, seed and model", a)
		}
	}
	v, _ := send[client.Video](t, s, "POST", path, `{"prompt": "a red boat"}`, "X-Stainless-Retry-Count", "1")
	if n := len(s.all); n != 5 || v.ID != string(s.all[3].ID) {
		t.Errorf("a retry was not treated as a replay: there are %d videos, want 5", n)
	}
	delete(s.files, "i")
	if output, response := send[client.ErrorBody](t, s, "POST", path, `{"prompt": "x"}`); response.StatusCode != 404 || output.Error.Code != "expired" {
		t.Errorf("remix without the stored image = %s %+v, want 404 expired", response.Status, output)
	}
}

func TestVideoRoutes_ReportEstimateModelsAndUsage(t *testing.T) {
	s := newVideoAgent(t)
	e, _ := send[client.Estimate](t, s, "POST", "/v1/videos/estimate", `{"prompt": "a boat"}`)
	if e.GPUs != 8 || e.RunSeconds != 50 || e.GPUSeconds != 400 || e.Cost != (client.Amount{Amount: "0.12", Currency: "USD"}) || e.ModelVersion != "wan-2.2" || len(s.all) != 2 {
		t.Errorf("estimate = %+v with %d videos stored; want 8 GPUs for 50 s, and no new video", e, len(s.all))
	}
	models, _ := send[client.ModelList](t, s, "GET", "/v1/models", "")
	if m := models.Data[0]; len(models.Data) != 1 || m.ID != "wan-2.2" || !m.Default || !slices.Equal(m.Aliases, []string{"wan"}) || !slices.Equal(m.Seconds, []string{"4", "8"}) || !m.TakesImage {
		t.Errorf("models = %+v, want the catalog's one model", models)
	}
	for path, want := range map[string]int{"wan-2.2": 200, "wan": 200, "sora": 404} {
		m, response := send[client.Model](t, s, "GET", "/v1/models/"+path, "")
		if response.StatusCode != want || want == 200 && m.ID != "wan-2.2" {
			t.Errorf("%s: %s %+v", path, response.Status, m)
		}
	}
	u, _ := send[client.Usage](t, s, "GET", "/v1/usage", "")
	if u.Tenant != "acme" || u.Videos != 3 || u.GPUSeconds != 1.5 || u.Cost.Amount != "0.12" || u.Budget.Cost.Amount != "5.00" || len(u.Days) != 1 {
		t.Errorf("usage = %+v, want the fake's usage and budget", u)
	}
	if u.Account == "" || u.Account == video.AccountID(sealKey, "other") || u.Account == video.AccountID("another cluster", "acme") {
		t.Errorf("the account is %q, want one that no other tenant or cluster has", u.Account)
	}
}

func TestContent_ServesVariantsAndRanges(t *testing.T) {
	s := newVideoAgent(t)
	path := "/v1/videos/" + string(s.ourVideo) + "/content"
	get := func(query string, headers ...string) (*http.Response, string) {
		return call(t, "GET", s.url+path+query, "", "", append(headers, "Authorization", "Bearer "+s.acme)...)
	}
	if response, body := get(""); response.StatusCode != 404 || response.Header.Get("Retry-After") != "2" || decodeError(t, body).Code != client.CodeNoArtifact {
		t.Errorf("download of an unfinished video = %s %s, want 404 with Retry-After", response.Status, body)
	}
	s.setState(t, s.ourVideo, video.Succeeded, nil)
	for _, c := range []struct {
		query   string
		headers []string
		status  int
		body    string
	}{
		{"", nil, 200, "a movie"},
		{"?variant=thumbnail", nil, 200, "a picture"},
		{"", []string{"Range", "bytes=2-"}, 206, "movie"},
		{"", []string{"Range", "bytes=0-0,2-2,4-4"}, 200, "a movie"},
		{"", []string{"If-None-Match", `"abc"`}, 304, ""},
		{"", []string{"Range", "bytes=100-"}, 416, ""},
		{"?variant=spritesheet", nil, 404, ""},
		{"?variant=../record", nil, 404, ""},
	} {
		if response, body := get(c.query, c.headers...); response.StatusCode != c.status || c.status < 300 && body != c.body {
			t.Errorf("%s %v: %s %q", c.query, c.headers, response.Status, body)
		}
	}
	delete(s.files, "v")
	if response, body := get(""); response.StatusCode != 404 || decodeError(t, body).Code != "expired" {
		t.Errorf("download after the file was removed = %s %s, want 404 expired", response.Status, body)
	}
}

// event is a server-sent event.
type event struct{ id, kind, data string }

func (s *videoAgent) follow(t *testing.T, id video.ID, last string) (status int, next func() event) {
	t.Helper()
	ctx, cancel := context.WithTimeout(t.Context(), 20*time.Second)
	t.Cleanup(cancel)
	r, err := http.NewRequestWithContext(ctx, "GET", s.url+"/v1/videos/"+string(id)+"/events", nil)
	if err != nil {
		t.Fatal(err)
	}
	r.Header.Set("Authorization", "Bearer "+s.acme)
	r.Header.Set("Last-Event-ID", last)
	response, err := http.DefaultClient.Do(r)
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { response.Body.Close() })
	lines := bufio.NewScanner(response.Body)
	return response.StatusCode, func() (e event) {
		for lines.Scan() {
			name, value, _ := strings.Cut(lines.Text(), ": ")
			switch name {
			case "id":
				e.id = value
			case "event":
				e.kind = value
			case "data":
				checkEventAgainstDocument(t, "Video", value)
				e.data = value
				return e
			}
		}
		return event{}
	}
}

func TestVideoEvents_StreamAndResume(t *testing.T) {
	s := newVideoAgent(t)
	_, next := s.follow(t, s.ourVideo, "")
	if e := next(); e.kind != client.EventStatus || e.id != "1" || !strings.Contains(e.data, `"stage":"queued"`) {
		t.Errorf("first event = %+v, want status 1 for the queued video", e)
	}
	s.setState(t, s.ourVideo, video.Running, nil)
	if e := next(); e.kind != client.EventStatus || e.id != "2" {
		t.Errorf("second event = %+v, want status 2", e)
	}
	s.setState(t, s.ourVideo, video.Running, func(v *video.View) { v.Step = 3 })
	if e := next(); e.kind != client.EventProgress || e.id != "3" || !strings.Contains(e.data, `"step":3`) {
		t.Errorf("event after a step = %+v, want progress 3", e)
	}
	// A client that reconnects with the last event's ID receives only newer events.
	_, resumed := s.follow(t, s.ourVideo, "3")
	s.setState(t, s.ourVideo, video.Succeeded, nil)
	s.changed <- struct{}{} // wakes the second client
	for name, next := range map[string]func() event{"the connected client": next, "the reconnected client": resumed} {
		e := next()
		if e.kind != client.EventDone || !strings.Contains(e.data, `"status":"completed"`) || next() != (event{}) {
			t.Errorf("%s got %+v, want one done event", name, e)
		}
		if status, _ := s.follow(t, s.ourVideo, e.id); status != http.StatusNoContent {
			t.Errorf("%s got %d when reconnecting after the end, want 204", name, status)
		}
	}
	// An archived video has no time of its last change.
	s.setState(t, s.ourVideo, video.Succeeded, func(v *video.View) { v.Updated = 0 })
	_, next = s.follow(t, s.ourVideo, "3")
	if e := next(); e.kind != client.EventDone || e.id != "1796085460000" {
		t.Errorf("event of an archived video = %+v, want done with the end time as its ID", e)
	}
}

func TestWebhooks_CreateRotateResendAndDelete(t *testing.T) {
	s := newVideoAgent(t)
	for body, param := range map[string]string{`{"url": "http://127.0.0.1/"}`: "url", `{"url": "` + hookURL + `", "events": ["video.born"]}`: "events", `{"url": "` + hookURL + `", "tenant": "other"}`: "tenant"} {
		if output, response := send[client.ErrorBody](t, s, "POST", "/v1/webhooks", body); response.StatusCode != 400 || *output.Error.Param != param {
			t.Errorf("%s: %s %+v", body, response.Status, output)
		}
	}
	created, _ := send[client.Webhook](t, s, "POST", "/v1/webhooks", `{"url": "`+hookURL+`"}`)
	if created.Tenant != "acme" || created.Secret == "" || !slices.Equal(created.Events, []string{video.EventCompleted, video.EventFailed}) {
		t.Errorf("webhook = %+v, want tenant acme, a secret and the default events", created)
	}
	rotated, _ := send[client.Webhook](t, s, "POST", "/v1/webhooks/"+created.ID+"/rotate", "")
	if e := s.endpoints[0]; rotated.Secret == created.Secret || !slices.Equal(e.Secrets, []string{rotated.Secret, created.Secret}) {
		t.Errorf("the rotated webhook %+v signs with %v, want the new and the old secret", rotated, e.Secrets)
	}
	sent, _ := send[client.DeliveryList](t, s, "GET", "/v1/webhooks/deliveries", "")
	if d := sent.Data[0]; d.State != "waiting" || d.Status != 500 || d.Webhook != created.ID {
		t.Errorf("deliveries = %+v, want one that waits after a 500", sent)
	}
	path := "/v1/webhooks/deliveries/" + sent.Data[0].ID + "/resend"
	if _, response := send[videoapi.Resent](t, s, "POST", path, ""); response.StatusCode != 202 {
		t.Errorf("resend = %s, want 202", response.Status)
	}
	s.endpoints[0].Disabled = "it answered that it is gone (410)"
	if output, response := send[client.ErrorBody](t, s, "POST", path, ""); response.StatusCode != 409 || !strings.Contains(output.Error.Message, "410") {
		t.Errorf("resend to a disabled webhook = %s %+v, want 409", response.Status, output)
	}
	if _, response := send[videoapi.Deleted](t, s, "DELETE", "/v1/webhooks/"+created.ID, ""); response.StatusCode != 200 || len(s.endpoints) > 0 {
		t.Errorf("delete = %s, remaining endpoints %v; want 200 and none", response.Status, s.endpoints)
	}
}

func TestVideoCharges_SumAllTenantsForAnOperator(t *testing.T) {
	s := newVideoAgent(t)
	const total = `"total":{"videos":4,"not_succeeded":0,"cost":{"amount":"1.12","currency":"USD"}}`
	if _, body := s.call(t, s.operator, "GET", "/v1/usage/videos?from=2026-03", ""); !strings.Contains(body, total) || !strings.Contains(body, `"other"`) {
		t.Errorf("got %s, want both tenants and %s", body, total)
	}
	if _, body := s.call(t, s.operator, "GET", "/v1/usage/videos?from=2026-03-02", ""); !strings.Contains(body, `"tenants":[]`) {
		t.Errorf("a later range has %s", body)
	}
}
