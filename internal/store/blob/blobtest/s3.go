// Package blobtest provides an S3 server with fault injection for tests.
package blobtest

import (
	"bufio"
	"bytes"
	"fmt"
	"io"
	"net/http"
	"net/http/httptest"
	"net/http/httputil"
	"strconv"
	"strings"
	"sync"
	"testing"

	"github.com/johannesboyne/gofakes3"
	"github.com/johannesboyne/gofakes3/backend/s3mem"
)

// Bucket is the name of the server's only bucket.
const Bucket = "videos"

// S3 is an S3 server on loopback with one bucket, and a queue of faults to inject for each HTTP method.
type S3 struct {
	// URL is the bucket's URL, for blob.Open.
	URL string

	objects *s3mem.Backend
	server  http.Handler
	// writing serializes writes, so that a conditional write is atomic.
	writing sync.Mutex

	mu     sync.Mutex
	faults map[string][]Fault
}

// Credentials are the environment variables that a client of the server needs.
var Credentials = []string{"AWS_ACCESS_KEY_ID=test", "AWS_SECRET_ACCESS_KEY=test"}

// NewS3 calls StartS3, and also sets Credentials in this process's environment. The test therefore cannot be parallel.
func NewS3(t testing.TB) *S3 {
	t.Helper()
	for _, variable := range Credentials {
		name, value, _ := strings.Cut(variable, "=")
		t.Setenv(name, value)
	}
	return StartS3(t)
}

// StartS3 starts a server with an empty bucket.
func StartS3(t testing.TB) *S3 {
	t.Helper()
	s := &S3{objects: s3mem.New(), faults: make(map[string][]Fault)}
	if err := s.objects.CreateBucket(Bucket); err != nil {
		t.Fatal(err)
	}
	s.server = gofakes3.New(s.objects).Server()
	listener := httptest.NewServer(s)
	t.Cleanup(listener.Close)
	s.URL = "s3://" + Bucket + "?region=us-east-1&use_path_style=true&endpoint=" + listener.URL
	return s
}

// Plan sets the faults to inject into the next requests of a method, one per request. A nil fault lets its request
// through. Plan replaces any earlier plan for that method.
func (s *S3) Plan(method string, faults ...Fault) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.faults[method] = faults
}

// Planned returns how many of a method's planned faults are still pending.
func (s *S3) Planned(method string) int {
	s.mu.Lock()
	defer s.mu.Unlock()
	return len(s.faults[method])
}

// ServeHTTP implements http.Handler.
func (s *S3) ServeHTTP(w http.ResponseWriter, r *http.Request) {
	if fault := s.nextFault(r.Method); fault != nil {
		fault(http.HandlerFunc(s.serve), w, r)
		return
	}
	s.serve(w, r)
}

func (s *S3) nextFault(method string) (f Fault) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if planned := s.faults[method]; len(planned) > 0 {
		f = planned[0]
		s.faults[method] = planned[1:]
	}
	return f
}

// serve passes a request to gofakes3, and adds two features that it lacks. gofakes3 supports If-None-Match on
// PutObject, but not on CompleteMultipartUpload. It also cannot decode unsigned chunked bodies, which the client
// sends over plain HTTP.
func (s *S3) serve(w http.ResponseWriter, r *http.Request) {
	if r.Method == http.MethodPut || r.Method == http.MethodPost {
		s.writing.Lock()
		defer s.writing.Unlock()
	}
	sent := r.Body
	defer io.Copy(io.Discard, sent) // drain the trailer: net/http detects a client's disconnect only after the whole body is read
	if strings.Contains(r.Header.Get("Content-Encoding"), "aws-chunked") {
		r.Body = io.NopCloser(httputil.NewChunkedReader(bufio.NewReader(r.Body)))
		r.Header.Set("Content-Length", r.Header.Get("X-Amz-Decoded-Content-Length"))
		r.ContentLength, _ = strconv.ParseInt(r.Header.Get("Content-Length"), 10, 64) // ignore the error, because gofakes3 refuses an invalid length
		r.Header.Del("Content-Encoding")
	}
	completes := r.Method == http.MethodPost && r.URL.Query().Has("uploadId")
	if completes && r.Header.Get("If-None-Match") == "*" && s.has(strings.TrimPrefix(r.URL.Path, "/"+Bucket+"/")) {
		Refuse(http.StatusPreconditionFailed, "PreconditionFailed")(nil, w, r)
		return
	}
	s.server.ServeHTTP(w, r)
}

func (s *S3) has(key string) bool {
	_, err := s.objects.HeadObject(Bucket, key)
	return err == nil
}

// Fault intercepts a request on its way to the server, or the response on its way back.
type Fault func(server http.Handler, w http.ResponseWriter, r *http.Request)

// Refuse responds with an S3 error, without forwarding the request to the server.
func Refuse(status int, code string) Fault {
	return func(_ http.Handler, w http.ResponseWriter, r *http.Request) {
		_, _ = io.Copy(io.Discard, r.Body)
		w.WriteHeader(status)
		fmt.Fprintf(w, "<Error><Code>%s</Code><Message>as planned</Message></Error>", code)
	}
}

// CutRequest forwards half of the request body to the server, and then breaks the connection.
func CutRequest(server http.Handler, _ http.ResponseWriter, r *http.Request) {
	r.Body = io.NopCloser(io.LimitReader(r.Body, r.ContentLength/2))
	server.ServeHTTP(httptest.NewRecorder(), r)
	panic(http.ErrAbortHandler)
}

// CutResponse lets the server execute the request, and breaks the connection halfway through the response body. If
// the response has no body, it sends nothing.
func CutResponse(server http.Handler, w http.ResponseWriter, r *http.Request) {
	response := httptest.NewRecorder()
	server.ServeHTTP(response, r)
	if size := response.Body.Len(); size > 0 {
		for name, values := range response.Header() {
			w.Header()[name] = values
		}
		w.Header().Set("Content-Length", strconv.Itoa(size))
		w.WriteHeader(response.Code)
		_, _ = io.Copy(w, bytes.NewReader(response.Body.Bytes()[:size/2]))
		_ = http.NewResponseController(w).Flush()
	}
	panic(http.ErrAbortHandler)
}

// NeverRespond lets the server execute the request, and then blocks until the client disconnects.
func NeverRespond(server http.Handler, _ http.ResponseWriter, r *http.Request) {
	server.ServeHTTP(httptest.NewRecorder(), r)
	<-r.Context().Done()
	panic(http.ErrAbortHandler)
}
