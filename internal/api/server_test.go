package api

import (
	"bufio"
	"bytes"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"net"
	"net/http"
	"net/http/httptest"
	"strconv"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/hashicorp/go-hclog"
	"github.com/prometheus/client_golang/prometheus"

	"github.com/gangd/gangd/gangd/client"
	"github.com/gangd/gangd/internal/config"
	"github.com/gangd/gangd/internal/gang"
	"github.com/gangd/gangd/internal/gang/ganginfo"
)

const (
	seaHCL  = "gang \"sea\" {\n  template = \"ddim\"\n  gpus = 16\n}\n"
	seaJSON = `{"name": "sea", "template": "ddim", "gpus": 16}`
	sea     = gang.ID("sea-00000000")
)

func seaIn(state gang.State) ganginfo.Status {
	return ganginfo.Status{Record: gang.Record{Version: 1, ID: sea, State: state, GPUs: 16}}
}

func TestSubmit_AcceptsHCLAndJSON(t *testing.T) {
	for _, c := range []struct {
		name, contentType, body string
		status, gangs           int
	}{
		{"HCL", "application/hcl", seaHCL, 201, 1},
		{"HCL as text", "text/plain; charset=utf-8", seaHCL + strings.Replace(seaHCL, "sea", "lake", 1), 201, 2},
		{"JSON object", "application/json", seaJSON, 201, 1},
		{"JSON array", "application/json", "[" + seaJSON + "," + seaJSON + "]", 201, 2},
		{"no type", "", seaJSON, 415, 0},
		{"form", "application/x-www-form-urlencoded", seaJSON, 415, 0},
		{"HCL sent as JSON", "application/json", seaHCL, 400, 0},
		{"second of two invalid", "application/json", "[" + seaJSON + `,{"name": "lake", "template": "ddim", "gpus": 0}]`, 400, 0},
		{"too large", "application/json", `{"name": "` + strings.Repeat("x", config.MaxFileBytes) + `"}`, 413, 0},
	} {
		t.Run(c.name, func(t *testing.T) {
			s := &fakeScheduler{}
			response, body := call(t, "POST", serve(t, s, nil).URL+"/v1/gangs", c.contentType, c.body)
			if response.StatusCode != c.status || len(s.gangs) != c.gangs {
				t.Fatalf("got %d and %d gangs, want %d and %d: %s", response.StatusCode, len(s.gangs), c.status, c.gangs, body)
			}
			if c.status == 201 {
				var got client.Gangs
				if err := json.Unmarshal([]byte(body), &got); err != nil || len(got.Gangs) != c.gangs || got.Gangs[0].ID != string(sea) {
					t.Errorf("%v: %s", err, body)
				}
			}
		})
	}
}

// A request does not wait long for a parser slot. It gets a 429 with Retry-After, which costs the server nothing.
func TestSubmit_TimesOutWaitingForTheParser(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s, err := New(Options{Scheduler: &fakeScheduler{}, Registry: prometheus.NewRegistry(), Log: hclog.NewNullLogger()})
		if err != nil {
			t.Fatal(err)
		}
		submit := func() (*httptest.ResponseRecorder, time.Duration) {
			start := time.Now()
			response := httptest.NewRecorder()
			r := httptest.NewRequestWithContext(t.Context(), "POST", "/v1/gangs", strings.NewReader(seaJSON))
			r.Header.Set("Content-Type", "application/json")
			s.Handler().ServeHTTP(response, r)
			return response, time.Since(start)
		}
		s.parseSlots = make(chan struct{}, 1)
		s.parseSlots <- struct{}{}
		if response, elapsed := submit(); response.Code != 429 || response.Header().Get("Retry-After") == "" || elapsed != parseWaitTimeout {
			t.Errorf("with no free slot: responded after %s with %d, want 429 after parseWaitTimeout", elapsed, response.Code)
		}
		time.AfterFunc(parseWaitTimeout/2, func() { <-s.parseSlots })
		if response, elapsed := submit(); response.Code != 201 || elapsed != parseWaitTimeout/2 {
			t.Errorf("with a slot freed halfway: responded after %s with %d, want 201 at that time", elapsed, response.Code)
		}
	})
}

func TestErrors_MapToStatusAndRetryHeaders(t *testing.T) {
	for _, c := range []struct {
		name   string
		fail   error
		status int
		code   string
		text   string
		retry  bool
	}{
		{"not found", fmt.Errorf("%w: %s", gang.ErrNotFound, sea), 404, client.CodeNotFound, gang.ErrNotFound.Error(), false},
		{"refused", gang.Refuse("no tier %q", "gold"), 422, client.CodeRefused, `no tier "gold"`, false},
		{"overloaded", fmt.Errorf("submit: %w", gang.ErrOverloaded), 429, client.CodeOverloaded, gang.ErrOverloaded.Error(), true},
		{"not now", fmt.Errorf("check template ddim: %w: %w", context.DeadlineExceeded, gang.ErrNotNow), 503, client.CodeNotNow, gang.ErrNotNow.Error(), true},
		{"ended meanwhile", fmt.Errorf("cancel gang sea-1: its result is durable already: %w", gang.ErrTerminal), 409, client.CodeEnded, "durable already", false},
		{"not leading", gang.ErrNotLeading, 503, client.CodeNotLeading, gang.ErrNotLeading.Error(), true},
		{"deposed meanwhile", fmt.Errorf("submit: %w (%w)", gang.ErrOutcomeUnknown, gang.ErrNotLeading), 502, client.CodeNotLeading, gang.ErrOutcomeUnknown.Error(), true},
		{"timeout", fmt.Errorf("write: %w", context.DeadlineExceeded), 504, client.CodeTimeout, requestTimeout.String(), true},
		{"any other", errors.New("a secret of the house"), 500, client.CodeInternal, "", false},
	} {
		t.Run(c.name, func(t *testing.T) {
			s := &fakeScheduler{fail: c.fail}
			response, body := call(t, "POST", serve(t, s, nil).URL+"/v1/gangs/"+string(sea)+"/reorder", "application/json", `{"to": "first"}`)
			got := decodeError(t, body)
			if response.StatusCode != c.status || got.Code != c.code || !strings.Contains(got.Message, c.text) {
				t.Errorf("got %d %s", response.StatusCode, body)
			}
			if retry := response.Header.Get("Retry-After") != ""; retry != c.retry || retry == (response.Header.Get("X-Should-Retry") == "false") {
				t.Errorf("wrong Retry-After or X-Should-Retry in headers %v", response.Header)
			}
			if strings.Contains(body, "secret") {
				t.Error("the response reveals an internal error's text")
			}
		})
	}
}

// The error message is the same that the CLI prints for the file.
func TestSubmit_ReturnsTheParsersMessage(t *testing.T) {
	src := strings.Replace(seaHCL, "16", "-1", 1)
	_, want := config.ParseGangs("request", []byte(src))
	response, body := call(t, "POST", serve(t, &fakeScheduler{}, nil).URL+"/v1/gangs", "application/hcl", src)
	got := decodeError(t, body)
	if response.StatusCode != 400 || got.Message != want.Error() || got.Param == nil || *got.Param != "gpus" || got.Type != "invalid_request_error" {
		t.Errorf("got %d %s\nwant %v", response.StatusCode, body, want)
	}
}

// A program can find the invalid gang and attribute without parsing the message.
func TestSubmit_RefusalNamesGangAndAttribute(t *testing.T) {
	tooManyGPUs := strings.Replace(seaHCL, "16", "5000", 1)
	for _, c := range []struct {
		src               string
		fail              error
		gang, param, text string
	}{
		{seaHCL, gang.NameRefused("sea", gang.RefuseField("gpus", "64 are too many")), "sea", "gpus", `gang "sea": gpus: 64 are too many`},
		{tooManyGPUs, nil, "", "gpus", "gpus: 5000 is not between"},
		{seaHCL, gang.Refuse("too many gangs"), "", "", "too many gangs"},
	} {
		response, body := call(t, "POST", serve(t, &fakeScheduler{fail: c.fail}, nil).URL+"/v1/gangs", "application/hcl", c.src)
		got := decodeError(t, body)
		param := ""
		if got.Param != nil {
			param = *got.Param
		}
		if response.StatusCode != 422 || got.Gang != c.gang || param != c.param || !strings.Contains(got.Message, c.text) {
			t.Errorf("got %d %s", response.StatusCode, body)
		}
	}
}

func TestList_UnknownStateListsTheValidOnes(t *testing.T) {
	response, body := call(t, "GET", serve(t, &fakeScheduler{}, nil).URL+"/v1/gangs?state=foo", "", "")
	if got := decodeError(t, body); response.StatusCode != 400 || got.Code != client.CodeInvalidParameter || !strings.Contains(got.Message, "queued, reserved, launching") {
		t.Errorf("got %d %s", response.StatusCode, body)
	}
}

// decodeError decodes an error response, and fails the test if the body is not one.
func decodeError(t *testing.T, body string) client.ErrorDetail {
	t.Helper()
	var got client.ErrorBody
	if err := json.Unmarshal([]byte(body), &got); err != nil || got.Error.Message == "" {
		t.Fatalf("%v: the body is not an error response: %q", err, body)
	}
	return got.Error
}

func TestRouter_ChecksPathsAndMethods(t *testing.T) {
	url := serve(t, &fakeScheduler{gangs: []ganginfo.Status{seaIn(gang.Running)}}, nil).URL
	for _, c := range []struct {
		method, path string
		status       int
		allow        string
	}{
		{"GET", "/v1/gangs/sea-00000000", 200, ""},
		{"GET", "/v1/gangs/sea-11111111", 404, ""},
		{"GET", "/v1/gangs/sea", 400, ""},
		{"GET", "/v1/gangs/..%2f..%2fsea-00000000", 400, ""},
		{"GET", "/v1/gangs/" + strings.Repeat("a", 41) + "-00000000", 400, ""},
		{"DELETE", "/v1/gangs/sea-00000000", 405, "GET, PATCH"},
		{"PUT", "/v1/gangs", 405, "POST, GET"},
		{"GET", "/v1/gangs/sea-00000000/cancel", 405, "POST"},
		{"POST", "/metrics", 405, "GET"},
		{"GET", "/v2/gangs", 404, ""},
		{"GET", "/", 404, ""},
		{"GET", "/healthz", 200, ""},
		{"GET", "/readyz", 200, ""},
		{"GET", "/v1/gangs?state=asleep", 400, ""},
		{"GET", "/v1/gangs?limit=0", 400, ""},
		{"GET", "/v1/gangs?limit=10000", 200, ""},
		{"GET", "/v1/gangs?limit=10001", 400, ""},
		{"GET", "/v1/gangs?order=asc", 400, ""},
	} {
		response, body := call(t, c.method, url+c.path, "", "")
		if response.StatusCode != c.status || response.Header.Get("Allow") != c.allow {
			t.Errorf("%s %s: got %d, Allow %q, want %d, %q: %s", c.method, c.path, response.StatusCode, response.Header.Get("Allow"), c.status, c.allow, body)
		}
		if c.status >= 400 {
			decodeError(t, body)
		}
	}
}

func TestList_AppliesFilters(t *testing.T) {
	s := &fakeScheduler{}
	for i := range 6 {
		g := ganginfo.Status{Record: gang.Record{ID: gang.ID(fmt.Sprintf("g%d-00000000", i)), Tenant: "acme", State: gang.Queued}}
		if i%2 == 1 {
			g.Tenant = "other"
		}
		if i >= 4 {
			g.State = gang.Running
		}
		s.gangs = append(s.gangs, g)
	}
	url := serve(t, s, nil).URL
	for query, want := range map[string]string{
		"":                            "g0 g1 g2 g3 g4 g5 of 6",
		"?state=running":              "g4 g5 of 2",
		"?tenant=acme&limit=2":        "g0 g2 of 3",
		"?prefix=g3":                  "g3 of 1",
		"?state=queued&tenant=nobody": "of 0",
	} {
		_, body := call(t, "GET", url+"/v1/gangs"+query, "", "")
		var list client.Gangs
		if err := json.Unmarshal([]byte(body), &list); err != nil || list.Gangs == nil {
			t.Fatalf("%v: %s", err, body)
		}
		var got []string
		for _, g := range list.Gangs {
			got = append(got, strings.TrimSuffix(string(g.ID), "-00000000"))
		}
		if text := strings.Join(append(got, "of", strconv.Itoa(list.Total)), " "); text != want {
			t.Errorf("%q: got %q, want %q", query, text, want)
		}
	}
}

func TestCancel_StatusDependsOnGangState(t *testing.T) {
	stopping := seaIn(gang.Stopping)
	stopping.Target = gang.Failed
	for _, c := range []struct {
		name   string
		g      ganginfo.Status
		first  int
		second int
	}{
		{"running", seaIn(gang.Running), 202, 200},
		{"failing", stopping, 202, 200},
		{"cancelled", seaIn(gang.Cancelled), 200, 200},
		{"succeeded", seaIn(gang.Succeeded), 409, 409},
		{"failed", seaIn(gang.Failed), 409, 409},
	} {
		url := serve(t, &fakeScheduler{gangs: []ganginfo.Status{c.g}}, nil).URL + "/v1/gangs/" + string(sea) + "/cancel"
		for i, want := range []int{c.first, c.second} {
			response, body := call(t, "POST", url, "", "")
			if response.StatusCode != want {
				t.Errorf("%s, call %d: got %d, want %d: %s", c.name, i+1, response.StatusCode, want, body)
			}
			if want == 409 && response.Header.Get("X-Should-Retry") != "false" {
				t.Errorf("%s: the 409 lacks X-Should-Retry: false", c.name)
			}
		}
	}
}

func TestList_ReportsInvalidFiltersDeterministically(t *testing.T) {
	url := serve(t, &fakeScheduler{}, nil).URL + "/v1/gangs?zone=a&owner=b&limit=1&age=c&kind=d"
	for range 20 {
		if response, body := call(t, "GET", url, "", ""); response.StatusCode != 400 || *decodeError(t, body).Param != "age" {
			t.Fatalf("got %d %s", response.StatusCode, body)
		}
	}
}

func TestCluster_FiltersByNode(t *testing.T) {
	s := &fakeScheduler{nodes: []client.NodeStatus{{ID: "1", Name: "n-1", Domains: []string{}, GPUs: []client.GPUStatus{}}, {ID: "2", Name: "n-2", Domains: []string{}, GPUs: []client.GPUStatus{}}, {ID: "3", Name: "n-3", Domains: []string{}, GPUs: []client.GPUStatus{}}}}
	url := serve(t, s, nil).URL
	for query, want := range map[string]int{"": 3, "?node=1&node=n-3": 2, "?node=x": 0} {
		_, body := call(t, "GET", url+"/v1/cluster"+query, "", "")
		var got client.Cluster
		if err := json.Unmarshal([]byte(body), &got); err != nil || got.Nodes == nil || len(got.Nodes) != want {
			t.Errorf("%q: %v, %s", query, err, body)
		}
	}
}

func TestEvents_StreamStatusProgressAndDone(t *testing.T) {
	changes := make(chan ganginfo.Status)
	s := &fakeScheduler{watch: changes}
	url := serve(t, s, nil, func(s *Server) { s.eventStreams.PingInterval = time.Millisecond }).URL
	r, err := http.NewRequestWithContext(t.Context(), "GET", url+"/v1/gangs/"+string(sea)+"/events", nil)
	if err != nil {
		t.Fatal(err)
	}
	r.Header.Set("Last-Event-ID", "41")
	response, err := http.DefaultClient.Do(r)
	if err != nil {
		t.Fatal(err)
	}
	defer response.Body.Close()
	if response.Header.Get("Content-Type") != "text/event-stream" {
		t.Fatalf("Content-Type = %q, want text/event-stream", response.Header.Get("Content-Type"))
	}
	lines := bufio.NewScanner(response.Body)
	for lines.Scan() && lines.Text() != ": ping" { // the stream sends pings while it is idle
	}

	running := seaIn(gang.Running)
	step := seaIn(gang.Running)
	changed := seaIn(gang.Running)
	running.Progress = &client.Progress{Step: 1, Steps: 9}
	step.Progress = &client.Progress{Step: 2, Steps: 9}
	changed.Progress = step.Progress
	changed.Why = "news"
	go func() {
		for _, g := range []ganginfo.Status{seaIn(gang.Queued), running, step, changed, seaIn(gang.Succeeded)} {
			changes <- g
		}
	}()
	var got []string
	for lines.Scan() {
		if text := lines.Text(); text != "" && text[0] != ':' && !strings.HasPrefix(text, "data: {\"v\"") {
			got = append(got, text)
		}
	}
	want := []string{
		"id: 42", "event: status", "id: 43", "event: status", "id: 44", "event: progress", `data: {"step":2,"steps":9}`,
		"id: 45", "event: status", "id: 46", "event: done",
	}
	if strings.Join(got, "\n") != strings.Join(want, "\n") {
		t.Errorf("got\n%s\nwant\n%s", strings.Join(got, "\n"), strings.Join(want, "\n"))
	}
}

func TestArtifact_SupportsRangesAndETags(t *testing.T) {
	g := seaIn(gang.Succeeded)
	g.Artifact = &gang.Artifact{Key: "a/video.mp4", SHA256: "abc", Bytes: 5, ContentType: "video/mp4"}
	g.Thumbnail = &gang.Artifact{Key: "a/gone.png", SHA256: "def"}
	none := seaIn(gang.Running)
	none.ID = "lake-00000000"
	url := serve(t, &fakeScheduler{gangs: []ganginfo.Status{g, none}}, fakeBlobs{"a/video.mp4": "moov!"}).URL + "/v1/gangs/"

	response, body := call(t, "GET", url+"sea-00000000/artifact", "", "")
	h := response.Header
	if response.StatusCode != 200 || body != "moov!" || h.Get("Content-Type") != "video/mp4" || h.Get("ETag") != `"abc"` ||
		h.Get("Content-Length") != "5" || h.Get("Content-Disposition") != `inline; filename=sea-00000000.mp4` {
		t.Errorf("got %d %q, %v", response.StatusCode, body, h)
	}
	response, body = call(t, "HEAD", url+"sea-00000000/artifact", "", "")
	if response.ContentLength != 5 || body != "" {
		t.Errorf("HEAD: Content-Length %d, body %q; want 5 and no body", response.ContentLength, body)
	}
	response, _ = call(t, "GET", url+"sea-00000000/artifact", "", "", "If-None-Match", `"x", "abc"`)
	if response.StatusCode != 304 {
		t.Errorf("If-None-Match: got %d, want 304", response.StatusCode)
	}
	response, body = call(t, "GET", url+"sea-00000000/artifact", "", "", "Range", "bytes=2-")
	if response.StatusCode != 206 || body != "ov!" {
		t.Errorf("Range: got %d %q, want 206 with the last three bytes", response.StatusCode, body)
	}
	for _, path := range []string{"sea-00000000/thumbnail", "lake-00000000/artifact"} {
		response, body := call(t, "GET", url+path, "", "")
		if response.StatusCode != 404 || decodeError(t, body).Code != client.CodeNoArtifact || response.Header.Get("ETag") != "" {
			t.Errorf("%s: got %d %s", path, response.StatusCode, body)
		}
	}
}

func TestRequestID_IsKeptIfValid(t *testing.T) {
	url := serve(t, &fakeScheduler{}, nil).URL + "/healthz"
	if response, _ := call(t, "GET", url, "", "", "X-Request-Id", "req_7"); response.Header.Get("X-Request-Id") != "req_7" {
		t.Errorf("the caller's ID became %q, want it unchanged", response.Header.Get("X-Request-Id"))
	}
	if response, _ := call(t, "GET", url, "", "", "X-Request-Id", `a"b`); len(response.Header.Get("X-Request-Id")) != 24 {
		t.Errorf("an invalid ID became %q, want a generated one", response.Header.Get("X-Request-Id"))
	}
}

func TestForwarding_ReachesTheLeader(t *testing.T) {
	leading := &fakeScheduler{watch: make(chan ganginfo.Status, 1)}
	leader := serve(t, leading, nil)
	follower := serve(t, &fakeScheduler{isFollower: true, leader: leader.URL}, nil)

	response, body := call(t, "POST", follower.URL+"/v1/gangs", "application/hcl", seaHCL, "X-Request-Id", "r1")
	if response.StatusCode != 201 || len(leading.gangs) != 1 || len(response.Header.Values("X-Request-Id")) != 1 {
		t.Errorf("got %d %s, %v", response.StatusCode, body, response.Header)
	}
	if phases := strings.Join(response.Header.Values("Server-Timing"), ", "); !strings.HasPrefix(phases, "parse;dur=") || !strings.Contains(phases, ", forward;dur=") {
		t.Errorf("Server-Timing is %q, want the leader's phases and then the follower's", phases)
	}
	leading.watch <- seaIn(gang.Succeeded)
	_, body = call(t, "GET", follower.URL+"/v1/gangs/"+string(sea)+"/events", "", "")
	if !strings.Contains(body, "event: done") {
		t.Errorf("events through a follower: %q, want a done event", body)
	}
	response, _ = call(t, "POST", follower.URL+"/v1/gangs", "application/json", strings.Repeat(" ", config.MaxFileBytes+1))
	if response.StatusCode != 413 {
		t.Errorf("a large body through a follower: got %d, want 413", response.StatusCode)
	}
	_, body = call(t, "GET", follower.URL+"/readyz", "", "")
	if !strings.Contains(body, `"leading":false`) {
		t.Errorf("the follower's /readyz = %s, want its own state", body)
	}
}

func TestForwarding_WithoutAReachableLeader(t *testing.T) {
	gone, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	gone.Close()
	a := &fakeScheduler{isFollower: true}
	first := serve(t, a, nil)
	second := serve(t, &fakeScheduler{isFollower: true, leader: first.URL}, nil)
	for name, leader := range map[string]string{"unknown leader": "", "forwarding loop": second.URL, "forwarding to itself": first.URL, "unreachable leader": gone.Addr().String()} {
		a.leader = leader
		response, body := call(t, "GET", first.URL+"/v1/gangs", "", "")
		if response.StatusCode != 503 || response.Header.Get("Retry-After") == "" || decodeError(t, body).Code != client.CodeNotLeading {
			t.Errorf("%s: got %d %s", name, response.StatusCode, body)
		}
	}
}

// A leader that is cut off after receiving a submission may have accepted it. The response must not suggest that a
// retry is safe.
func TestForwarding_BrokenConnectionIsNotSafeToRetry(t *testing.T) {
	l, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	defer l.Close()
	go func() {
		for {
			conn, err := l.Accept()
			if err != nil {
				return
			}
			_, _ = http.ReadRequest(bufio.NewReader(conn))
			conn.Close()
		}
	}()
	follower := serve(t, &fakeScheduler{isFollower: true, leader: l.Addr().String()}, nil)
	response, body := call(t, "POST", follower.URL+"/v1/gangs", "application/hcl", seaHCL)
	if response.StatusCode != 502 || decodeError(t, body).Code != client.CodeNotLeading {
		t.Errorf("got %d %s", response.StatusCode, body)
	}
}

func TestHandler_PanicReturns500(t *testing.T) {
	url := serve(t, &fakeScheduler{gangs: []ganginfo.Status{{Record: gang.Record{ID: sea, Artifact: &gang.Artifact{Key: "k"}}}}}, nil).URL
	response, body := call(t, "GET", url+"/v1/gangs/"+string(sea)+"/artifact", "", "") // the blob store is nil, so the handler panics
	if response.StatusCode != 500 || decodeError(t, body).Code != client.CodeInternal {
		t.Errorf("got %d %s", response.StatusCode, body)
	}
}

func TestMetrics_CountRequestsByRoute(t *testing.T) {
	url := serve(t, &fakeScheduler{}, nil).URL
	call(t, "GET", url+"/v1/gangs/sea-00000000", "", "")
	_, body := call(t, "GET", url+"/metrics", "", "")
	if want := `gangd_http_requests_total{method="GET",route="/v1/gangs/{id}",status="404"} 1`; !strings.Contains(body, want) {
		t.Errorf("%s is not in:\n%s", want, body)
	}
}

// The doctor calls services that may never respond. It has a timeout on the leader, and also without a leader.
func TestDoctor_HasATimeout(t *testing.T) {
	for _, leader := range []string{"127.0.0.1:4750", ""} {
		hasDeadline := false
		url := serve(t, &fakeScheduler{leader: leader}, nil, func(s *Server) {
			s.doctor = func(ctx context.Context, _ bool) (client.Report, error) {
				_, hasDeadline = ctx.Deadline()
				return client.Report{Findings: []client.Finding{}}, nil
			}
		}).URL
		if response, body := call(t, "GET", url+"/v1/doctor", "", ""); response.StatusCode != http.StatusOK || !hasDeadline {
			t.Errorf("with the leader %q: %d %s, has a deadline: %v; want 200 and true", leader, response.StatusCode, body, hasDeadline)
		}
	}
}

// At shutdown, streams end immediately, requests in progress finish, and new requests are refused.
func TestServe_ShutsDownGracefully(t *testing.T) {
	s := &fakeScheduler{watch: make(chan ganginfo.Status), submitStarted: make(chan struct{}), submitGate: make(chan struct{})}
	server, err := New(Options{Scheduler: s, Registry: prometheus.NewRegistry(), Log: hclog.NewNullLogger()})
	if err != nil {
		t.Fatal(err)
	}
	l, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	ctx, stop := context.WithCancel(t.Context())
	ended := make(chan error, 1)
	go func() { ended <- server.Serve(ctx, l) }()

	url := "http://" + l.Addr().String() + "/v1/gangs"
	stream, err := http.Get(url + "/" + string(sea) + "/events")
	if err != nil {
		t.Fatal(err)
	}
	defer stream.Body.Close()
	submitted := make(chan int, 1)
	go func() {
		response, err := http.Post(url, "application/hcl", strings.NewReader(seaHCL))
		if err != nil {
			submitted <- 0
			return
		}
		response.Body.Close()
		submitted <- response.StatusCode
	}()
	<-s.submitStarted
	stop()
	if _, err := bufio.NewReader(stream.Body).ReadString(0); err == nil {
		t.Error("the stream did not end")
	}
	close(s.submitGate)
	if status := <-submitted; status != 201 {
		t.Errorf("the submission in progress got %d, want 201", status)
	}
	if err := <-ended; err != nil {
		t.Errorf("Serve: %v", err)
	}
	if _, err := http.Get(url); err == nil {
		t.Error("a request after the shutdown was served")
	}
}

// strictBlobs is a store that fails the test if an object is read past its end. By then the client has all of it, and
// may have disconnected.
type strictBlobs struct{ t *testing.T }

func (g strictBlobs) Open(context.Context, string) (io.ReadSeekCloser, error) {
	return &strictObject{nopCloser{bytes.NewReader([]byte("movie"))}, g.t}, nil
}

type strictObject struct {
	nopCloser
	t *testing.T
}

func (m *strictObject) Read(p []byte) (int, error) {
	if m.Len() == 0 {
		m.t.Error("the object was read past its end")
	}
	return m.nopCloser.Read(p)
}

func TestArtifact_IsNotReadPastItsEnd(t *testing.T) {
	g := seaIn(gang.Succeeded)
	g.Artifact = &gang.Artifact{Key: "a/video.mp4", SHA256: "abc", Bytes: 5, ContentType: "video/mp4"}
	url := serve(t, &fakeScheduler{gangs: []ganginfo.Status{g}}, strictBlobs{t}).URL
	if _, body := call(t, "GET", url+"/v1/gangs/sea-00000000/artifact", "", ""); body != "movie" {
		t.Errorf("body = %q, want the whole object", body)
	}
}

// An agent's bare address redirects a browser to the web page, if there is one.
func TestRoot_RedirectsToThePage(t *testing.T) {
	for want, page := range map[int]http.Handler{http.StatusFound: http.NotFoundHandler(), http.StatusNotFound: nil} {
		s, err := New(Options{Scheduler: &fakeScheduler{}, Registry: prometheus.NewRegistry(), Log: hclog.NewNullLogger(), Page: page})
		if err != nil {
			t.Fatal(err)
		}
		response := httptest.NewRecorder()
		s.handler.ServeHTTP(response, httptest.NewRequest("GET", "/", nil))
		if response.Code != want || response.Code == http.StatusFound && response.Header().Get("Location") != "/ui/" {
			t.Errorf("with a page %t: status %d, Location %q; want a redirect to /ui/ exactly if there is a page", page != nil, response.Code, response.Header().Get("Location"))
		}
	}
}
