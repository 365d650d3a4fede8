package spot

import (
	"io"
	"net/http"
	"os"
	"path/filepath"
	"strings"
	"testing"
)

// fixedResponse is a fake metadata service that returns the same response to all requests, except for a source's
// preliminary requests for a token or the name of its VM.
type fixedResponse string

// RoundTrip implements http.RoundTripper.
func (s fixedResponse) RoundTrip(r *http.Request) (*http.Response, error) {
	if r.Method == http.MethodPut || strings.HasPrefix(r.URL.Path, "/metadata/instance/") {
		s = "gpu_3"
	}
	return &http.Response{StatusCode: http.StatusOK, Body: io.NopCloser(strings.NewReader(string(s))), Request: r}, nil
}

// Any response of a cloud, and any file content, results in a notice with both a time and a reason, in no notice, or
// in an error.
func FuzzNotice(f *testing.F) {
	for _, text := range []string{
		`{"action": "terminate", "time": "2026-12-24T22:02:00Z"}`, `{}`, `null`, "TRUE", "TERMINATE_ON_HOST_MAINTENANCE",
		`{"Events": [{"EventType": "Preempt", "Resources": ["gpu_3"], "NotBefore": "Mon, 19 Sep 2016 18:29:47 GMT"}, {"EventType": "Reboot", "Resources": ["gpu_3"], "NotBefore": ""}]}`,
		"2m the rack is moved\n", "2026-12-24T22:02:00Z", "0001-01-01T00:00:00Z", "1m " + strings.Repeat("x", 2*maxReasonBytes), "",
	} {
		f.Add(text)
	}
	notice := filepath.Join(f.TempDir(), "notice")
	f.Fuzz(func(t *testing.T, text string) {
		if err := os.WriteFile(notice, []byte(text), 0o600); err != nil {
			t.Fatal(err)
		}
		cloud := service{&http.Client{Transport: fixedResponse(text)}, "http://cloud"}
		for _, source := range []Source{&aws{service: cloud}, gcp{cloud}, &azure{service: cloud}, file(notice)} {
			n, err := poll(t.Context(), source)
			if err == nil && n.GoneAt.IsZero() != (n.Reason == "") || len(n.Reason) > maxReasonBytes {
				t.Errorf("%T parsed %q into the invalid notice %+v", source, text, n)
			}
		}
	})
}
