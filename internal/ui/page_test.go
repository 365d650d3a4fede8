package ui

import (
	"net/http"
	"net/http/httptest"
	"net/url"
	"regexp"
	"strings"
	"testing"
)

func serveRequest(t *testing.T, method, path string, header http.Header) *http.Response {
	t.Helper()
	r := httptest.NewRequest(method, path, nil)
	for name, values := range header {
		r.Header[name] = values
	}
	w := httptest.NewRecorder()
	Handler().ServeHTTP(w, r)
	return w.Result()
}

func TestHandler_ServesFiles(t *testing.T) {
	for _, tc := range []struct {
		method, path string
		status       int
		contentType  string
	}{
		{"GET", "/ui/", 200, "text/html; charset=utf-8"},
		{"HEAD", "/ui/", 200, "text/html; charset=utf-8"},
		{"GET", "/ui/page.js", 200, "text/javascript; charset=utf-8"},
		{"GET", "/ui/style.css", 200, "text/css; charset=utf-8"},
		{"GET", "/ui/icon.svg", 200, "image/svg+xml"},
		{"GET", "/ui/cluster", 200, "text/html; charset=utf-8"},
		{"GET", "/ui/cluster/nodes/dgx.example.js", 200, "text/html; charset=utf-8"},
		{"GET", "/ui/clusters", 404, "text/plain; charset=utf-8"},
		{"GET", "/ui/nothing.js", 404, "text/plain; charset=utf-8"},
		{"GET", "/ui/../page.go", 404, "text/plain; charset=utf-8"},
		{"POST", "/ui/", 405, "text/plain; charset=utf-8"},
	} {
		got := serveRequest(t, tc.method, tc.path, nil)
		if got.StatusCode != tc.status || got.Header.Get("Content-Type") != tc.contentType {
			t.Errorf("%s %s: %d, %q; want %d, %q", tc.method, tc.path, got.StatusCode, got.Header.Get("Content-Type"), tc.status, tc.contentType)
		}
	}
}

func TestHandler_SetsSecurityHeaders(t *testing.T) {
	for _, path := range []string{"/ui/", "/ui/page.js", "/ui/nothing"} {
		h := serveRequest(t, "GET", path, nil).Header
		policy := h.Get("Content-Security-Policy")
		if !strings.HasPrefix(policy, "default-src 'none'; script-src 'self'; style-src 'self';") || strings.Contains(policy, "unsafe") {
			t.Errorf("%s: Content-Security-Policy: %s", path, policy)
		}
		for name, want := range map[string]string{"X-Frame-Options": "DENY", "Referrer-Policy": "no-referrer", "X-Content-Type-Options": "nosniff"} {
			if h.Get(name) != want {
				t.Errorf("%s: %s: %q, want %q", path, name, h.Get(name), want)
			}
		}
	}
}

func TestHandler_SupportsETags(t *testing.T) {
	first := serveRequest(t, "GET", "/ui/page.js", nil)
	again := serveRequest(t, "GET", "/ui/page.js", http.Header{"If-None-Match": {first.Header.Get("ETag")}})
	if again.StatusCode != http.StatusNotModified {
		t.Errorf("status with If-None-Match %q = %d, want 304", first.Header.Get("ETag"), again.StatusCode)
	}
	if other := serveRequest(t, "GET", "/ui/style.css", nil).Header.Get("ETag"); other == first.Header.Get("ETag") {
		t.Errorf("two files have the ETag %s", other)
	}
}

// Without this test, users would be the first to notice a missing file, or content that the Content-Security-Policy blocks.
func TestAssets_ReferenceOnlyEmbeddedFiles(t *testing.T) {
	files := loadFiles()
	names := regexp.MustCompile(`(?:src=|href=|from )"([^" ]+)"`)
	for path, f := range files {
		for _, m := range names.FindAllSubmatch(f.content, -1) {
			target := (&url.URL{Path: path}).ResolveReference(&url.URL{Path: string(m[1])})
			if _, ok := files[target.Path]; !ok {
				t.Errorf("%s refers to %s, which is not embedded", path, m[1])
			}
		}
		if inline := regexp.MustCompile(`\sstyle="|<style|\son[a-z]+="|innerHTML|https?://[^w]`).Find(f.content); inline != nil {
			t.Errorf("%s has %q, which the Content-Security-Policy blocks", path, inline)
		}
	}
}
