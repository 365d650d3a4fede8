package rest

import (
	"context"
	"io"
	"mime"
	"net/http"
	"path"
	"strings"
	"time"

	"github.com/hashicorp/go-hclog"

	"github.com/gangd/gangd/internal/gang"
)

// SendFile sends a file, or the requested range of it. The file's SHA-256 is its ETag.
func SendFile(w http.ResponseWriter, r *http.Request, log hclog.Logger, name string, a *gang.Artifact, body io.ReadSeeker) {
	h := w.Header()
	h.Set("ETag", `"`+a.SHA256+`"`)
	if a.ContentType != "" { // otherwise net/http detects it from the content
		h.Set("Content-Type", a.ContentType)
	}
	h.Set("Content-Disposition", mime.FormatMediaType("inline", map[string]string{"filename": name + path.Ext(a.Key)}))
	if strings.Contains(r.Header.Get("Range"), ",") {
		r.Header.Del("Range") // each range would be a request to the blob store, and players request only one
	}
	content := contextReader{ReadSeeker: body, ctx: r.Context()}
	http.ServeContent(w, r, "", time.Time{}, &content)
	if content.err != nil {
		log.Warn("download interrupted", "id", name, "key", a.Key, "error", content.err)
		panic(http.ErrAbortHandler) // the only way to signal an error after the header was sent
	}
}

// contextReader fails once the request's context ends, as it does when the caller's token is revoked.
type contextReader struct {
	io.ReadSeeker
	ctx context.Context
	err error // why reading stopped
}

// Read implements io.Reader.
func (r *contextReader) Read(p []byte) (n int, err error) {
	err = context.Cause(r.ctx)
	if err == nil {
		n, err = r.ReadSeeker.Read(p)
	}
	if err != nil && err != io.EOF {
		r.err = err
	}
	return n, err
}
