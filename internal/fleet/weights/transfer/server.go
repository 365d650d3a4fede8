package transfer

import (
	"context"
	"crypto/hmac"
	"errors"
	"fmt"
	"io"
	"net/http"
	"os"
	"strconv"
	"time"

	"github.com/gangd/gangd/internal/fleet/weights"
	"github.com/gangd/gangd/internal/fleet/weights/cache"
)

const (
	// arrivalWait is how long a request waits for data that the node is still downloading. After that the response is
	// 503, which lets the client distinguish a waiting peer from a dead one.
	arrivalWait = 2 * time.Second
	// maxConnections limits the connections of the peer server. One address may have half of them.
	maxConnections = 512
	rangeFormat    = "bytes=%d-%d"
)

// server sends verified data to peers that have a ticket for its version.
type server struct {
	cache  *cache.Cache
	secret string
	limit  *throttle
}

func (s *server) handler() http.Handler {
	mux := http.NewServeMux()
	mux.HandleFunc("GET /v1/weights/{digest}/manifest", s.guard(s.serveManifest))
	mux.HandleFunc("GET /v1/weights/{digest}/files/{id}", s.guard(s.serveFile))
	return mux
}

// guard wraps a handler. It checks the ticket, and turns an error that occurs before the first byte into an HTTP
// status. The handler's context ends after arrivalWait.
func (s *server) guard(serve func(arrivalCtx context.Context, w http.ResponseWriter, r *http.Request) error) http.HandlerFunc {
	return func(w http.ResponseWriter, r *http.Request) {
		want := "Bearer " + weights.Ticket(s.secret, r.PathValue("digest"))
		if !hmac.Equal([]byte(r.Header.Get("Authorization")), []byte(want)) {
			w.Header().Set("WWW-Authenticate", "Bearer")
			w.Header().Set("Connection", "close")
			http.Error(w, "a ticket from the leader is required", http.StatusUnauthorized)
			return
		}
		arrivalCtx, cancel := context.WithTimeout(r.Context(), arrivalWait)
		defer cancel()
		switch err := serve(arrivalCtx, w, r); {
		case err == nil:
		case errors.Is(err, context.DeadlineExceeded):
			w.Header().Set("Retry-After", "0")
			http.Error(w, "the data has not arrived yet", http.StatusServiceUnavailable)
		case errors.Is(err, cache.ErrRange):
			http.Error(w, "one range within the file is required, as bytes=FIRST-LAST", http.StatusRequestedRangeNotSatisfiable)
		case errors.Is(err, os.ErrNotExist):
			http.NotFound(w, r)
		default:
			http.Error(w, err.Error(), http.StatusInternalServerError)
		}
	}
}

func (s *server) serveManifest(arrivalCtx context.Context, w http.ResponseWriter, r *http.Request) error {
	content, err := s.cache.OpenManifest(arrivalCtx, r.PathValue("digest"))
	if err != nil {
		return err
	}
	defer content.Close()
	w.Header().Set("Content-Type", "application/json")
	s.send(w, r, content, weights.MaxManifestBytes)
	return nil
}

// serveFile serves one range of a file. It does not use http.ServeContent, which may respond with more than the verified range.
func (s *server) serveFile(arrivalCtx context.Context, w http.ResponseWriter, r *http.Request) error {
	var first, last int64
	header := r.Header.Get("Range")
	if _, err := fmt.Sscanf(header, rangeFormat, &first, &last); err != nil || header != fmt.Sprintf(rangeFormat, first, last) {
		return cache.ErrRange
	}
	content, err := s.cache.OpenRange(arrivalCtx, r.PathValue("digest"), r.PathValue("id"), first, last)
	if err != nil {
		return err
	}
	defer content.Close()
	if _, err := content.Seek(first, io.SeekStart); err != nil {
		return err
	}
	w.Header().Set("Content-Type", "application/octet-stream")
	w.Header().Set("Content-Range", fmt.Sprintf("bytes %d-%d/*", first, last))
	w.Header().Set("Content-Length", strconv.FormatInt(last-first+1, 10))
	w.WriteHeader(http.StatusPartialContent)
	s.send(w, r, content, last-first+1)
	return nil
}

// send copies up to the given number of bytes. The peer detects a failure from the length or the hash.
func (s *server) send(w http.ResponseWriter, r *http.Request, content *os.File, bytes int64) {
	control := http.NewResponseController(w)
	for ; bytes > 0; bytes -= chunkBytes {
		n := min(bytes, chunkBytes)
		if s.limit.wait(r.Context(), int(n)) != nil || control.SetWriteDeadline(time.Now().Add(time.Minute)) != nil {
			panic(http.ErrAbortHandler)
		}
		if _, err := io.CopyN(w, content, n); err != nil {
			return
		}
	}
}
