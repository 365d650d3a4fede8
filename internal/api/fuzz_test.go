package api

import (
	"bufio"
	"bytes"
	"context"
	"encoding/json"
	"fmt"
	"net/http"
	"net/http/httptest"
	"slices"
	"strings"
	"testing"

	"github.com/gangd/gangd/gangd/client"
	"github.com/gangd/gangd/internal/gang"
	"github.com/gangd/gangd/internal/gang/ganginfo"
)

// gangd responds to every request, and explains each error. A tenant learns nothing about other tenants, and changes
// nothing of theirs.
func FuzzRequests(f *testing.F) {
	a := newVideoAgent(f)
	a.server.doctor = func(context.Context, bool) (client.Report, error) { return client.Report{}, nil }
	close(a.server.eventStreams.Closing) // makes every stream end immediately
	gangs := slices.Clone(a.gangs)
	videos := slices.Clone(a.all)
	for _, rt := range a.server.routeTable {
		id := string(ourGang)
		if strings.HasPrefix(rt.Path, "/v1/videos") {
			id = string(a.ourVideo)
		}
		path := strings.NewReplacer("{id}", id, "{name}", "night", "{gpu}", "GPU-0").Replace(rt.Path)
		body := bodyOf(rt)
		request := fmt.Appendf(nil, "%s %s HTTP/1.1\r\nHost: g\r\nContent-Type: application/json\r\nContent-Length: %d\r\n\r\n%s", rt.Method, path, len(body), body)
		f.Add(true, request)
		f.Add(false, request)
	}
	f.Add(false, []byte("POST /v1/gangs HTTP/1.1\nHost: g\nContent-Type: text/plain\nTransfer-Encoding: chunked\n\n1\ng\n0\n\n"))
	f.Add(false, []byte("GET /v1/gangs?state=queued&tenant=other&prefix=th&limit=5 HTTP/1.1\nHost: g\n\n"))
	f.Add(false, fmt.Appendf(nil, "POST /v1/gangs/%s/reorder HTTP/1.1\nHost: g\nContent-Length: 28\n\n{\"before\": %q}", ourGang, theirGang))
	image := formOf(map[string]string{"prompt": "x", "metadata[a]": "b", "input_reference": fakePNG})
	f.Add(false, fmt.Appendf(nil, "POST /v1/videos HTTP/1.1\r\nHost: g\r\nContent-Type: multipart/form-data; boundary=b\r\nContent-Length: %d\r\n\r\n%s", len(image), image))
	f.Add(false, fmt.Appendf(nil, "GET /v1/videos/%s/content?signature=0&expires=9999999999 HTTP/1.1\nHost: g\n\n", a.theirVideo))
	f.Fuzz(func(t *testing.T, operator bool, text []byte) {
		r, err := http.ReadRequest(bufio.NewReader(bytes.NewReader(text)))
		if err != nil {
			return // net/http rejects such a request itself
		}
		watch := make(chan ganginfo.Status)
		close(watch)
		a.fakeScheduler.gangs = slices.Clone(gangs)
		a.watch = watch
		a.reorders = nil
		a.windows = nil
		a.tokens = nil
		a.auditLog.entries = nil
		a.all = slices.Clone(videos)
		a.endpoints = nil
		a.deliveries = nil
		r.Header.Set("Authorization", "Bearer "+a.acme)
		if operator {
			r.Header.Set("Authorization", "Bearer "+a.operator)
		}
		w := httptest.NewRecorder()
		a.server.Handler().ServeHTTP(w, r)
		body := w.Body.String()
		if w.Code >= http.StatusInternalServerError {
			t.Errorf("got server error %d: %s", w.Code, body)
		}
		if w.Code >= http.StatusBadRequest && w.Header().Get("Content-Type") == "application/json" {
			var output client.ErrorBody
			if err := json.Unmarshal([]byte(body), &output); err != nil || output.Error.Message == "" || output.Error.Code == "" {
				t.Errorf("the %d response has no error code or message: %q", w.Code, body)
			}
		}
		if operator {
			return
		}
		for _, g := range a.fakeScheduler.gangs {
			if g.ID == theirGang && (g.State != gang.Queued || g.Held) {
				t.Errorf("the request changed another tenant's gang: %+v", g)
			}
		}
		if v, err := a.Video(t.Context(), a.theirVideo); err != nil || v.Target != "" || strings.Contains(body, string(a.theirVideo)) && !bytes.Contains(text, []byte(a.theirVideo)) {
			t.Errorf("the request changed or revealed another tenant's video: %+v, %v; response %s", v, err, body)
		}
		if strings.Contains(body, string(theirGang)) && !bytes.Contains(text, []byte("theirs")) || len(a.tokens)+len(a.windows) > 0 {
			t.Errorf("a tenant exceeded its rights: response %s, %d new tokens, %d new windows", body, len(a.tokens), len(a.windows))
		}
	})
}
