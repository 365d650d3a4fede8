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
	*videos
	mine, others video.ID
}

func newVideoAgent(t testing.TB, adjust ...func(*Server)) *videoAgent {
	t.Helper()
	s := &videoAgent{videos: newVideos()}
	s.securedAgent = newSecuredAgentWith(t, Options{Videos: s.videos, Webhooks: s.videos}, adjust...)
	for tenant, id := range map[string]*video.ID{"acme": &s.mine, "other": &s.others} {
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
		v.Updated = v.Updated + 1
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
	address := "data:image/png;base64," + base64.StdEncoding.EncodeToString([]byte(pixel))
	for name, body := range map[string]string{
		"JSON":                        `{"prompt": "a boat", "model": "wan", "seconds": "8", "size": "832x480", "seed": 5, "metadata": {"order": "47"}, "input_reference": {"image_url": "` + address + `"}}`,
		"JSON with numbers":           `{"prompt": "a boat", "model": "wan", "seconds": 8, "size": "832x480", "seed": 5, "metadata": {"order": "47"}, "input_reference": {"image_url": "` + address + `"}}`,
		"a form with a file":          formOf(map[string]string{"prompt": "a boat", "model": "wan", "seconds": "8", "size": "832x480", "seed": "5", "metadata": `{"order": "47"}`, "input_reference": pixel}),
		"a form with parts of fields": formOf(map[string]string{"prompt": "a boat", "model": "wan", "seconds": "8", "size": "832x480", "seed": "5", "metadata[order]": "47", "input_reference[image_url]": address}),
		"a form with JSON in it":      formOf(map[string]string{"prompt": "a boat", "model": "wan", "seconds": "8", "size": "832x480", "seed": "5", "metadata": `{"order": "47"}`, "input_reference": `{"image_url": "` + address + `"}`}),
	} {
		t.Run(name, func(t *testing.T) {
			s := newVideoAgent(t)
			v, response := send[client.Video](t, s, "POST", "/v1/videos", body)
			if response.StatusCode != http.StatusOK || v.Status != client.VideoQueued || v.Seconds != "8" || v.Size != "832x480" || v.Model != "wan" || v.Tenant != "acme" || v.Metadata["order"] != "47" {
				t.Errorf("%s: %+v", response.Status, v)
			}
			if a := s.lastRequest; string(a.Image) != pixel || a.ImageType != "image/png" || *a.Request.Seed != 5 {
				t.Errorf("asked for %+v", a)
			}
			h := response.Header
			if h.Get("Location") != "/v1/videos/"+v.ID || h.Get("Openai-Poll-After-Ms") != "2000" || h.Get("X-Ratelimit-Remaining-Requests") != "59" || h.Get("X-Ratelimit-Reset-Requests") != "1s" {
				t.Errorf("headers %v", h)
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
		"no prompt":              {`{}`, 400, "prompt"},
		"no such model":          {`{"prompt": "x", "model": "sora-2"}`, 400, "model"},
		"no such size":           {`{"prompt": "x", "size": "1x1"}`, 400, "size"},
		"no such tier":           {`{"prompt": "x", "tier": "gold"}`, 400, "tier"},
		"a prompt of a number":   {`{"prompt": 5}`, 400, "prompt"},
		"seconds of a word":      {`{"prompt": "x", "seconds": "four"}`, 400, "seconds"},
		"a seed of a word":       {formOf(map[string]string{"prompt": "x", "seed": "five"}), 400, "seed"},
		"an image elsewhere":     {`{"prompt": "x", "input_reference": {"image_url": "http://127.0.0.1:10999/latest"}}`, 400, "input_reference"},
		"a file ID":              {`{"prompt": "x", "input_reference": {"file_id": "file_1"}}`, 400, "input_reference"},
		"no base64":              {`{"prompt": "x", "input_reference": {"image_url": "data:image/png;base64,%%"}}`, 400, "input_reference"},
		"a page as an image":     {formOf(map[string]string{"prompt": "x", "input_reference": "<html><script>"}), 400, "input_reference"},
		"an image of nothing":    {formOf(map[string]string{"prompt": "x", "input_reference": ""}), 400, "input_reference"},
		"an image of 11 MiB":     {formOf(map[string]string{"prompt": "x", "input_reference": pixel + strings.Repeat(" ", 11<<20)}), 400, "input_reference"},
		"a field of 65 KiB":      {formOf(map[string]string{"prompt": strings.Repeat("x", 65<<10)}), 400, "prompt"},
		"another's account":      {`{"prompt": "x", "tenant": "other"}`, 400, "tenant"},
		"a webhook in the house": {`{"prompt": "x", "webhook_url": "http://127.0.0.1:8500/"}`, 400, "webhook_url"},
		"no JSON":                {`prompt=x`, 400, ""},
		"a form that is cut off": {whole[:len(whole)-8], 400, ""},
		"a body of 17 MiB":       {`{"prompt": "` + strings.Repeat("x", 17<<20) + `"}`, 413, ""},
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
		t.Errorf("plain text: %s", response.Status)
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

func TestTheSameRequestMakesOneVideo(t *testing.T) {
	s := newVideoAgent(t)
	first, _ := send[client.Video](t, s, "POST", "/v1/videos", `{"prompt": "a cat"}`, "Idempotency-Key", "1")
	for name, headers := range map[string][]string{"by its key": {"Idempotency-Key", "1"}, "by its content, of a client that tries again": {"X-Stainless-Retry-Count", "1"}} {
		if again, response := send[client.Video](t, s, "POST", "/v1/videos", `{"prompt": "a cat"}`, headers...); again.ID != first.ID || response.Header.Get("Idempotent-Replayed") != "true" {
			t.Errorf("%s: %+v %v", name, again, response.Header)
		}
	}
	if output, response := send[client.ErrorBody](t, s, "POST", "/v1/videos", `{"prompt": "a dog"}`, "Idempotency-Key", "1"); response.StatusCode != 422 || output.Error.Code != "idempotency_key_reused" {
		t.Errorf("another request under the key: %s %+v", response.Status, output)
	}
	for name, headers := range map[string][]string{"": nil, ", by another key that a client tries again": {"Idempotency-Key", "2", "X-Stainless-Retry-Count", "1"}} {
		if other, _ := send[client.Video](t, s, "POST", "/v1/videos", `{"prompt": "a cat"}`, headers...); other.ID == first.ID {
			t.Errorf("a second video cannot be asked for%s", name)
		}
	}
	if output, response := send[client.ErrorBody](t, s, "POST", "/v1/videos", `{"prompt": "x"}`, "Idempotency-Key", strings.Repeat("k", 300)); response.StatusCode != 400 {
		t.Errorf("a key without end: %s %+v", response.Status, output)
	}
}

// Every stage maps to one of the four statuses that OpenAI's clients know.
func TestStagesAndStatuses(t *testing.T) {
	for state, want := range map[video.State]client.VideoStatus{
		video.Queued: client.VideoQueued, video.Moderating: client.VideoQueued, video.Scheduled: client.VideoQueued, video.Running: client.VideoInProgress, video.Validating: client.VideoInProgress,
		video.Publishing: client.VideoInProgress, video.Succeeded: client.VideoCompleted, video.Failed: client.VideoFailed, video.Cancelled: client.VideoFailed, video.Rejected: client.VideoFailed, video.Expired: client.VideoFailed,
	} {
		s := newVideoAgent(t)
		s.setWait(video.Wait{Cause: video.CauseGPUs, Position: 4})
		s.setState(t, s.mine, state, func(v *video.View) {
			if want == client.VideoInProgress {
				v.Started = 1
			}
			if want == client.VideoFailed {
				v.Failure = &video.Failure{Code: string(state), Message: "it is so"}
			}
		})
		v, response := send[client.Video](t, s, "GET", "/v1/videos/"+string(s.mine), "")
		if v.Status != want || string(v.Stage) != string(state) || (v.Outcome != nil) != state.Terminal() || (v.Error != nil) != (want == client.VideoFailed) {
			t.Errorf("%s: %+v", state, v)
		}
		if polls := response.Header.Get("Openai-Poll-After-Ms") != ""; polls == state.Terminal() {
			t.Errorf("%s: is to be asked for again: %v", state, polls)
		}
		if waits := want == client.VideoQueued; waits != (v.QueuePosition == 4 && v.Reason == "waiting for GPUs") && state != video.Running && state != video.Validating {
			t.Errorf("%s: %q at position %d", state, v.Reason, v.QueuePosition)
		}
		if (len(v.Links) == 2) != (state == video.Succeeded) {
			t.Errorf("%s: links %v", state, v.Links)
		}
	}
}

func TestPagesOfVideos(t *testing.T) {
	s := newVideoAgent(t)
	all := []video.ID{s.mine}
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
	for _, query := range []string{"limit=0", "limit=101", "limit=x", "order=up", "after=x", "after=" + string(s.others)} {
		if output, response := send[client.ErrorBody](t, s, "GET", "/v1/videos?"+query, ""); response.StatusCode != 400 || !strings.HasPrefix(query, *output.Error.Param) {
			t.Errorf("%s: %s %+v", query, response.Status, output)
		}
	}
}

func TestCancellingAVideo(t *testing.T) {
	s := newVideoAgent(t)
	path := "/v1/videos/" + string(s.mine) + "/cancel"
	for _, want := range []int{202, 200} {
		if v, response := send[client.Video](t, s, "POST", path, ""); response.StatusCode != want || !strings.Contains(v.Reason, "cancelled") {
			t.Errorf("%s %+v, want %d", response.Status, v, want)
		}
	}
	for state, want := range map[video.State]int{video.Cancelled: 200, video.Succeeded: 409, video.Failed: 409} {
		s.setState(t, s.mine, state, nil)
		if _, response := send[any](t, s, "POST", path, ""); response.StatusCode != want || (response.Header.Get("X-Should-Retry") == "false") != (want == 409) {
			t.Errorf("one that is %s: %s", state, response.Status)
		}
	}
}

func TestDeletingAVideo(t *testing.T) {
	s := newVideoAgent(t)
	path := "/v1/videos/" + string(s.mine)
	if output, response := send[videoapi.Deleted](t, s, "DELETE", path, ""); response.StatusCode != 200 || output != (videoapi.Deleted{ID: string(s.mine), Object: "video.deleted", Deleted: true}) {
		t.Errorf("%s %+v", response.Status, output)
	}
	for _, method := range []string{"GET", "DELETE"} {
		if _, response := send[client.ErrorBody](t, s, method, path, ""); response.StatusCode != 404 {
			t.Errorf("%s after it: %s", method, response.Status)
		}
	}
}

// A remix changes only the prompt. It keeps the seed, size, model and first image.
func TestRemixes(t *testing.T) {
	s := newVideoAgent(t)
	old, _ := send[client.Video](t, s, "POST", "/v1/videos", formOf(map[string]string{"prompt": "a boat", "size": "832x480", "input_reference": pixel}))
	path := "/v1/videos/" + old.ID + "/remix"
	if output, response := send[client.ErrorBody](t, s, "POST", path, `{"prompt": "a red boat"}`); response.StatusCode != 409 || output.Error.Code != "not_completed" {
		t.Errorf("before it is there: %s %+v", response.Status, output)
	}
	s.setState(t, video.ID(old.ID), video.Succeeded, nil)
	for _, body := range []string{`{"prompt": "a red boat"}`, formOf(map[string]string{"prompt": "a blue boat"})} {
		v, response := send[client.Video](t, s, "POST", path, body)
		if response.StatusCode != 200 || *v.RemixedFrom != old.ID || v.Size != old.Size || !strings.Contains(body, v.Prompt) {
			t.Errorf("%s %+v", response.Status, v)
		}
		if a := s.lastRequest; string(a.Image) != pixel || *a.Request.Seed != 7 || a.Request.Model != "wan-2.2" {
			t.Errorf("asked for %+v", a)
		}
	}
	v, _ := send[client.Video](t, s, "POST", path, `{"prompt": "a red boat"}`, "X-Stainless-Retry-Count", "1")
	if n := len(s.all); n != 5 || v.ID != string(s.all[3].ID) {
		t.Errorf("tried again it makes another one: there are %d", n)
	}
	delete(s.files, "i")
	if output, response := send[client.ErrorBody](t, s, "POST", path, `{"prompt": "x"}`); response.StatusCode != 404 || output.Error.Code != "expired" {
		t.Errorf("without its image: %s %+v", response.Status, output)
	}
}

func TestEstimateVideo(t *testing.T) {
	s := newVideoAgent(t)
	e, _ := send[client.Estimate](t, s, "POST", "/v1/videos/estimate", `{"prompt": "a boat"}`)
	if e.GPUs != 8 || e.RunSeconds != 50 || e.GPUSeconds != 400 || e.Cost != (client.Amount{Amount: "0.12", Currency: "USD"}) || e.ModelVersion != "wan-2.2" || len(s.all) != 2 {
		t.Errorf("%+v, and there are %d videos", e, len(s.all))
	}
	models, _ := send[client.ModelList](t, s, "GET", "/v1/models", "")
	if m := models.Data[0]; len(models.Data) != 1 || m.ID != "wan-2.2" || !m.Default || !slices.Equal(m.Aliases, []string{"wan"}) || !slices.Equal(m.Seconds, []string{"4", "8"}) || !m.TakesImage {
		t.Errorf("%+v", models)
	}
	for path, want := range map[string]int{"wan-2.2": 200, "wan": 200, "sora": 404} {
		m, response := send[client.Model](t, s, "GET", "/v1/models/"+path, "")
		if response.StatusCode != want || want == 200 && m.ID != "wan-2.2" {
			t.Errorf("%s: %s %+v", path, response.Status, m)
		}
	}
	u, _ := send[client.Usage](t, s, "GET", "/v1/usage", "")
	if u.Tenant != "acme" || u.Videos != 3 || u.GPUSeconds != 1.5 || u.Cost.Amount != "0.12" || u.Budget.Cost.Amount != "5.00" || len(u.Days) != 1 {
		t.Errorf("%+v", u)
	}
}

func TestFilesOfAVideo(t *testing.T) {
	s := newVideoAgent(t)
	path := "/v1/videos/" + string(s.mine) + "/content"
	get := func(query string, headers ...string) (*http.Response, string) {
		return call(t, "GET", s.url+path+query, "", "", append(headers, "Authorization", "Bearer "+s.acme)...)
	}
	if response, body := get(""); response.StatusCode != 404 || response.Header.Get("Retry-After") != "2" || detail(t, body).Code != client.CodeNoArtifact {
		t.Errorf("before it is there: %s %s", response.Status, body)
	}
	s.setState(t, s.mine, video.Succeeded, nil)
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
	if response, body := get(""); response.StatusCode != 404 || detail(t, body).Code != "expired" {
		t.Errorf("after it went: %s %s", response.Status, body)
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

func TestFollowingAVideo(t *testing.T) {
	s := newVideoAgent(t)
	_, next := s.follow(t, s.mine, "")
	if e := next(); e.kind != client.EventStatus || e.id != "1" || !strings.Contains(e.data, `"stage":"queued"`) {
		t.Errorf("first came %+v", e)
	}
	s.setState(t, s.mine, video.Running, nil)
	if e := next(); e.kind != client.EventStatus || e.id != "2" {
		t.Errorf("then came %+v", e)
	}
	s.setState(t, s.mine, video.Running, func(v *video.View) { v.Step = 3 })
	if e := next(); e.kind != client.EventProgress || e.id != "3" || !strings.Contains(e.data, `"step":3`) {
		t.Errorf("with a step came %+v", e)
	}
	// A client that reconnects with the last event's ID receives only newer events.
	_, resumed := s.follow(t, s.mine, "3")
	s.setState(t, s.mine, video.Succeeded, nil)
	s.changed <- struct{}{} // for the second client
	for name, next := range map[string]func() event{"who stayed": next, "who came back": resumed} {
		e := next()
		if e.kind != client.EventDone || !strings.Contains(e.data, `"status":"completed"`) || next() != (event{}) {
			t.Errorf("%s has %+v", name, e)
		}
		if status, _ := s.follow(t, s.mine, e.id); status != http.StatusNoContent {
			t.Errorf("%s, and comes again after the end, gets %d", name, status)
		}
	}
	// An archived video has no time of its last change.
	s.setState(t, s.mine, video.Succeeded, func(v *video.View) { v.Updated = 0 })
	_, next = s.follow(t, s.mine, "3")
	if e := next(); e.kind != client.EventDone || e.id != "1796085460000" {
		t.Errorf("from the archive comes %+v", e)
	}
}

func TestWebhooks(t *testing.T) {
	s := newVideoAgent(t)
	for body, param := range map[string]string{`{"url": "http://127.0.0.1/"}`: "url", `{"url": "` + hook + `", "events": ["video.born"]}`: "events", `{"url": "` + hook + `", "tenant": "other"}`: "tenant"} {
		if output, response := send[client.ErrorBody](t, s, "POST", "/v1/webhooks", body); response.StatusCode != 400 || *output.Error.Param != param {
			t.Errorf("%s: %s %+v", body, response.Status, output)
		}
	}
	made, _ := send[client.Webhook](t, s, "POST", "/v1/webhooks", `{"url": "`+hook+`"}`)
	if made.Tenant != "acme" || made.Secret == "" || !slices.Equal(made.Events, []string{video.EventCompleted, video.EventFailed}) {
		t.Errorf("%+v", made)
	}
	rotated, _ := send[client.Webhook](t, s, "POST", "/v1/webhooks/"+made.ID+"/rotate", "")
	if e := s.endpoints[0]; rotated.Secret == made.Secret || !slices.Equal(e.Secrets, []string{rotated.Secret, made.Secret}) {
		t.Errorf("rotated to %+v, which signs with %v", rotated, e.Secrets)
	}
	sent, _ := send[client.DeliveryList](t, s, "GET", "/v1/webhooks/deliveries", "")
	if d := sent.Data[0]; d.State != "waiting" || d.Status != 500 || d.Webhook != made.ID {
		t.Errorf("%+v", sent)
	}
	path := "/v1/webhooks/deliveries/" + sent.Data[0].ID + "/resend"
	if _, response := send[videoapi.Resent](t, s, "POST", path, ""); response.StatusCode != 202 {
		t.Errorf("sent again: %s", response.Status)
	}
	s.endpoints[0].Disabled = "it answered that it is gone (410)"
	if output, response := send[client.ErrorBody](t, s, "POST", path, ""); response.StatusCode != 409 || !strings.Contains(output.Error.Message, "410") {
		t.Errorf("sent to one that is disabled: %s %+v", response.Status, output)
	}
	if _, response := send[videoapi.Deleted](t, s, "DELETE", "/v1/webhooks/"+made.ID, ""); response.StatusCode != 200 || len(s.endpoints) > 0 {
		t.Errorf("removed: %s, left is %v", response.Status, s.endpoints)
	}
}
