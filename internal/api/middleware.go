package api

import (
	"cmp"
	"crypto/rand"
	"encoding/hex"
	"net/http"
	"regexp"
	"runtime/debug"
	"strconv"
	"strings"
	"time"

	"github.com/prometheus/client_golang/prometheus"

	"github.com/gangd/gangd/internal/api/rest"
	"github.com/gangd/gangd/internal/api/videoapi"
	"github.com/gangd/gangd/internal/auth"
	"github.com/gangd/gangd/internal/config"
	"github.com/gangd/gangd/internal/fleet/weights"
	"github.com/gangd/gangd/internal/gang"
)

const requestIDHeader = "X-Request-Id"

var requestIDPattern = regexp.MustCompile(`^[A-Za-z0-9._-]{1,64}$`)

// withRequestContext is the outermost middleware. It gives each request an ID and its limits, recovers from panics,
// and logs the request.
func (s *Server) withRequestContext(next http.Handler) http.Handler {
	return http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		start := time.Now()
		id := r.Header.Get(requestIDHeader)
		if !requestIDPattern.MatchString(id) {
			id = newRequestID()
			r.Header.Set(requestIDHeader, id)
		}
		out := &recordingWriter{ResponseWriter: w, controller: http.NewResponseController(w)}
		out.Header().Set(requestIDHeader, id)
		out.Header().Set("X-Content-Type-Options", "nosniff")

		// Errors are ignored, because not every transport supports deadlines. The write deadline must be reset,
		// because the connection's previous request has set it.
		_ = out.controller.SetReadDeadline(start.Add(s.bodyTimeout))
		_ = out.controller.SetWriteDeadline(start.Add(requestTimeout + writeTimeout))
		r.Body = http.MaxBytesReader(w, r.Body, maxBodyBytes(r))
		defer func() {
			if panicValue := recover(); panicValue != nil {
				s.handlePanic(out, r, panicValue)
			}
			s.log.Debug("request", "id", id, "method", r.Method, "path", auth.Redact(r.URL.Path), "status", out.status,
				"bytes", out.written, "took", time.Since(start), "remote", r.RemoteAddr)
		}()
		next.ServeHTTP(out, r)
	})
}

// maxBodyBytes returns the size limit of a request's body. It is larger for requests that may include an image.
func maxBodyBytes(r *http.Request) int64 {
	if strings.HasPrefix(r.URL.Path, "/v1/videos") {
		return videoapi.MaxBodyBytes
	}
	if strings.HasPrefix(r.URL.Path, registryPath) {
		return weights.MaxManifestBytes
	}
	if r.URL.Path == uploadsPath {
		return gang.MaxFileBytes
	}
	return config.MaxFileBytes
}

// handlePanic sends an error response for a handler that has panicked. If the response has already started, or the
// panic is http.ErrAbortHandler, which the proxy uses to abort a response, it panics with http.ErrAbortHandler instead.
func (s *Server) handlePanic(out *recordingWriter, r *http.Request, panicValue any) {
	if panicValue == http.ErrAbortHandler {
		panic(panicValue)
	}
	s.log.Error("panic while handling request", "method", r.Method, "path", auth.Redact(r.URL.Path), "panic", panicValue, "stack", string(debug.Stack()))
	if out.status == 0 {
		writeProblem(out, internalProblem())
		return
	}
	panic(http.ErrAbortHandler)
}

func newRequestID() string {
	var b [12]byte
	_, _ = rand.Read(b[:]) // never fails
	return hex.EncodeToString(b[:])
}

// recordingWriter records the status and size of a response, and gives each write its own deadline.
type recordingWriter struct {
	http.ResponseWriter
	controller *http.ResponseController
	status     int
	written    int64
}

func (w *recordingWriter) WriteHeader(status int) {
	if w.status == 0 || w.status < 200 {
		w.status = status
	}
	w.ResponseWriter.WriteHeader(status)
}

func (w *recordingWriter) Write(b []byte) (int, error) {
	if w.status == 0 {
		w.status = http.StatusOK
	}
	_ = w.controller.SetWriteDeadline(time.Now().Add(writeTimeout))
	n, err := w.ResponseWriter.Write(b)
	w.written += int64(n)
	return n, err
}

// Unwrap lets an http.ResponseController reach the connection.
func (w *recordingWriter) Unwrap() http.ResponseWriter { return w.ResponseWriter }

type metrics struct {
	requests *prometheus.CounterVec
	seconds  *prometheus.HistogramVec
	streams  prometheus.Gauge
}

func newMetrics(registry prometheus.Registerer) (*metrics, error) {
	m := &metrics{
		requests: prometheus.NewCounterVec(prometheus.CounterOpts{
			Name: "gangd_http_requests_total", Help: "Total HTTP requests by method, route and status.",
		}, []string{"method", "route", "status"}),
		seconds: prometheus.NewHistogramVec(prometheus.HistogramOpts{
			Name: "gangd_http_request_seconds", Help: "HTTP request duration in seconds by method and route, including streams.",
			Buckets: []float64{.001, .0025, .005, .01, .025, .05, .1, .25, .5, 1, 2.5, 10, 60},
		}, []string{"method", "route"}),
		streams: prometheus.NewGauge(prometheus.GaugeOpts{
			Name: "gangd_http_event_streams", Help: "Number of open gang and video event streams.",
		}),
	}
	for _, c := range []prometheus.Collector{m.requests, m.seconds, m.streams} {
		if err := registry.Register(c); err != nil {
			return nil, err
		}
	}
	return m, nil
}

// withMetrics counts and times requests. It labels them by route, because paths have too many values.
func (s *Server) withMetrics(rt rest.Route, next http.HandlerFunc) http.Handler {
	method := cmp.Or(rt.Method, "other")
	return http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		start := time.Now()
		defer func() {
			status := 0
			if out, ok := w.(*recordingWriter); ok {
				status = out.status
			}
			s.metrics.requests.WithLabelValues(method, rt.Path, strconv.Itoa(status)).Inc()
			s.metrics.seconds.WithLabelValues(method, rt.Path).Observe(time.Since(start).Seconds())
		}()
		next(w, r)
	})
}
