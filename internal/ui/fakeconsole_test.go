//go:build browser

package ui

import (
	"encoding/json"
	"net/http"
	"net/http/httptest"
	"strings"
	"sync"
	"testing"

	"github.com/gangd/gangd/gangd/client"
	"github.com/gangd/gangd/internal/ui/uitest"
)

// fakeConsole serves the console with responses that a test can replace while the page is open.
type fakeConsole struct {
	*httptest.Server
	mu sync.Mutex
	// responses holds a value to encode or an http.HandlerFunc, by URI or else by path.
	responses map[string]any
	// failure is the status of every response of the API, unless it is 0.
	failure int
}

func newFakeConsole(t *testing.T) *fakeConsole {
	f := &fakeConsole{responses: consoleResponses()}
	f.Server = httptest.NewServer(f)
	t.Cleanup(f.Close)
	return f
}

// openConsole signs in to a console that has the responses of consoleResponses and more, and opens a path below its root.
func openConsole(t *testing.T, path string, more map[string]any) (*fakeConsole, func(...uitest.Action)) {
	f := newFakeConsole(t)
	for uri, response := range more {
		f.set(uri, response)
	}
	return f, openTab(t, f.URL+"/ui/cluster"+path+"#token=secret")
}

func (f *fakeConsole) set(uri string, response any) {
	f.mu.Lock()
	defer f.mu.Unlock()
	f.responses[uri] = response
}

func (f *fakeConsole) failWith(status int) {
	f.mu.Lock()
	defer f.mu.Unlock()
	f.failure = status
}

func (f *fakeConsole) ServeHTTP(w http.ResponseWriter, r *http.Request) {
	f.mu.Lock()
	response, found := f.responses[r.URL.RequestURI()]
	if !found {
		response, found = f.responses[r.URL.Path]
	}
	failure := f.failure
	f.mu.Unlock()
	switch handler, isHandler := response.(http.HandlerFunc); {
	case !strings.HasPrefix(r.URL.Path, "/v1/"):
		ConsoleHandler().ServeHTTP(w, r)
	case failure != 0:
		respondWithError(failure, "no leader is known")(w, r)
	case !found:
		respondWithError(http.StatusNotFound, "not found")(w, r)
	case isHandler:
		handler(w, r)
	default:
		_ = json.NewEncoder(w).Encode(response) // the page may have disconnected
	}
}

func respondWithError(status int, message string) http.HandlerFunc {
	return func(w http.ResponseWriter, _ *http.Request) {
		w.Header().Set("Content-Type", "application/json")
		w.WriteHeader(status)
		_ = json.NewEncoder(w).Encode(client.ErrorBody{Error: client.ErrorDetail{Message: message}})
	}
}
