package client

import (
	"fmt"
	"io"
	"net/http"
	"net/http/httptest"
	"syscall"
	"testing"
	"testing/synctest"
)

// importingAgent answers request n with a status, an error code and the number of bytes imported. Status 0 simulates
// a network error.
type importingAgent struct {
	answer func(n int) (status int, code string, bytes int)
	keys   []string
}

func (a *importingAgent) RoundTrip(r *http.Request) (*http.Response, error) {
	a.keys = append(a.keys, r.Header.Get("Idempotency-Key"))
	status, code, bytes := a.answer(len(a.keys))
	if status == 0 {
		return nil, map[string]error{"cut": io.EOF, "down": syscall.ECONNREFUSED}[code]
	}
	w := httptest.NewRecorder()
	w.Header().Set("Retry-After", "1")
	w.WriteHeader(status)
	fmt.Fprintf(w, `{"error": {"message": "m", "code": %q, "import": {"bytes": %d}}}`, code, bytes)
	return w.Result(), nil
}

func (a *importingAgent) submit(t *testing.T) (shown int64, err error) {
	synctest.Test(t, func(t *testing.T) {
		c, _ := New(Config{HTTPClient: &http.Client{Transport: a}})
		_, err = c.AwaitingImports(func(p ImageImport) { shown = p.Bytes }).Submit(t.Context())
	})
	return shown, err
}

func TestAwaitingImports_SurvivesFailovers(t *testing.T) {
	a := importingAgent{answer: func(n int) (int, string, int) {
		switch {
		case n == 500:
			return 201, "", 0
		case n%100 == 1:
			return 0, "cut", 0
		case n%100 < 5:
			return 0, "down", 0
		case n%100 < 12:
			return 503, CodeNotLeading, 0
		}
		return 503, CodeConverting, n
	}}
	if shown, err := a.submit(t); err != nil || shown != 499 || a.keys[0] != a.keys[499] {
		t.Errorf("Submit returned %v after reporting %d bytes, want success after 499 bytes with one idempotency key", err, shown)
	}
}

func TestAwaitingImports_EndsWhenTheImportKeepsFailing(t *testing.T) {
	a := importingAgent{answer: func(n int) (int, string, int) {
		return 503, []string{CodeConverting, CodeNotNow}[n/10%2], n % 10
	}}
	if _, err := a.submit(t); ErrorCode(err) != CodeNotNow {
		t.Errorf("Submit returned %v, want not_now", err)
	}
}
