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

// SendFile sends a file, or the part of it that is asked for. Its checksum never changes, and so it
// serves as the entity tag.
func SendFile(w http.ResponseWriter, r *http.Request, log hclog.Logger, name string, a *gang.Artifact, body io.ReadSeeker) {
	h := w.Header()
	h.Set("ETag", `"`+a.SHA256+`"`)
	if a.ContentType != "" { // else it is told from the content
		h.Set("Content-Type", a.ContentType)
	}
	h.Set("Content-Disposition", mime.FormatMediaType("inline", map[string]string{"filename": name + path.Ext(a.Key)}))
	if strings.Contains(r.Header.Get("Range"), ",") {
		r.Header.Del("Range") // each part would be a request to the blob store; players ask for one
	}
	content := whileAllowed{ReadSeeker: body, ctx: r.Context()}
	http.ServeContent(w, r, "", time.Time{}, &content)
	if content.err != nil {
		log.Warn("download interrupted", "id", name, "key", a.Key, "error", content.err)
		panic(http.ErrAbortHandler) // the only way to tell a client that has its header
	}
}

// whileAllowed is read until the request's context ends, and so the token that it came with.
type whileAllowed struct {
	io.ReadSeeker
	ctx context.Context
	err error // why it was not read on
}

// Read implements io.Reader.
func (w *whileAllowed) Read(p []byte) (n int, err error) {
	err = context.Cause(w.ctx)
	if err == nil {
		n, err = w.ReadSeeker.Read(p)
	}
	if err != nil && err != io.EOF {
		w.err = err
	}
	return n, err
}
