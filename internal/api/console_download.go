package api

import (
	"bufio"
	"cmp"
	"context"
	"errors"
	"fmt"
	"mime"
	"net/http"

	"golang.org/x/sync/semaphore"

	"github.com/gangd/gangd/gangd/client"
	"github.com/gangd/gangd/internal/api/download"
	"github.com/gangd/gangd/internal/api/rest"
	"github.com/gangd/gangd/internal/gang"
	"github.com/gangd/gangd/internal/store/dirtar"
	"github.com/gangd/gangd/internal/video"
)

const (
	// maxDownloads limits the console's downloads on one agent. Each holds a few pieces of an archive in memory.
	maxDownloads = 16
	// downloadNameBytes limits the memory for the names of files in all downloads together. It is enough for about a
	// million files.
	downloadNameBytes = 256 << 20
	// downloadBufferBytes is how much of a download is held back. Until then, a failure still gets an error response.
	downloadBufferBytes = 256 << 10
)

// downloadFinder prepares the download that a request names.
type downloadFinder func(r *http.Request, reader download.Reader, id gang.ID) (download.File, error)

// consoleDownloadRoutes are for HTML forms, which is the only way for a page to have the browser stream an
// authenticated response to its disk.
func (s *Server) consoleDownloadRoutes() []rest.Route {
	slots := newRequestSlots(maxDownloads)
	memory := semaphore.NewWeighted(downloadNameBytes)
	serve := func(find downloadFinder) rest.Handler {
		return func(w http.ResponseWriter, r *http.Request) error {
			return slots.run(r, func() error { return s.serveDownload(w, r, find, memory) })
		}
	}
	return []rest.Route{
		{Method: "POST", Path: "/v1/console/gangs/{id}/download", Serve: serve(findGangDownload), Access: rest.Tenants, Mode: rest.LocalStream, TokenInForm: true,
			ID: "downloadForConsole", Summary: "Download a gang's output, checkpoint or project as one file (unstable)",
			Responses: rest.Responses{200: anyFile}, Params: "files attempt", Errors: []int{400, 404, 422}},
		{Method: "POST", Path: "/v1/console/arrays/{id}/download", Serve: serve(findArrayDownload), Access: rest.Tenants, Mode: rest.LocalStream, TokenInForm: true,
			ID: "downloadArrayForConsole", Summary: "Download an array's outputs or checkpoints as one file (unstable)",
			Responses: rest.Responses{200: anyFile}, Params: "files", Errors: []int{400, 404, 422}},
	}
}

func findGangDownload(r *http.Request, reader download.Reader, id gang.ID) (file download.File, err error) {
	g, err := reader.API.Gang(r.Context(), string(id))
	if err != nil {
		return file, err
	}
	if v, isVideo := video.FromGangID(id); isVideo {
		return file, videoGangProblem(id, v)
	}
	query := r.URL.Query()
	attempt := 0
	if query.Has("attempt") {
		attempt, err = intParameter(query, "attempt", 1, max(g.Attempt, 1))
		if err != nil {
			return file, err
		}
	}
	switch cmp.Or(query.Get("files"), "output") {
	case "output":
		return reader.Output(r.Context(), g, attempt)
	case "checkpoint":
		return reader.Checkpoint(r.Context(), g)
	case "project":
		return reader.Project(r.Context(), g)
	}
	return file, rest.Invalid("files", "files must be one of output, checkpoint, project")
}

func findArrayDownload(r *http.Request, reader download.Reader, id gang.ID) (file download.File, err error) {
	array, err := reader.API.Array(r.Context(), string(id))
	if err != nil {
		return file, err
	}
	switch cmp.Or(r.URL.Query().Get("files"), "output") {
	case "output":
		return reader.ArrayOutput(r.Context(), array), nil
	case "checkpoint":
		return reader.ArrayCheckpoints(r.Context(), array), nil
	}
	return file, rest.Invalid("files", "files must be one of output, checkpoint")
}

func (s *Server) serveDownload(w http.ResponseWriter, r *http.Request, find downloadFinder, memory *semaphore.Weighted) error {
	id, err := gangID(r)
	if err != nil {
		return err
	}
	file, err := find(r, download.Reader{API: s.clientFor(r), Store: s.downloads, Memory: memory}, id)
	if err != nil {
		return downloadProblem(id, err)
	}
	response := &attachment{ctx: r.Context(), w: w, name: file.Name}
	buffered := bufio.NewWriterSize(response, downloadBufferBytes)
	err = file.Write(buffered)
	if err == nil {
		response.start()
		err = buffered.Flush()
	}
	if err == nil {
		return nil
	}
	if !response.started {
		return downloadProblem(id, err)
	}
	s.log.Warn("download interrupted", "id", id, "file", file.Name, "error", err)
	panic(http.ErrAbortHandler) // the response has no length, so only a broken connection makes the browser discard it
}

// attachment sends a file whose size is unknown. It fails once ctx ends, as it does when the caller's token is revoked.
type attachment struct {
	ctx     context.Context
	w       http.ResponseWriter
	name    string
	started bool
}

func (a *attachment) start() {
	if a.started {
		return
	}
	a.started = true
	h := a.w.Header()
	h.Set("Content-Type", "application/octet-stream")
	h.Set("Content-Disposition", mime.FormatMediaType("attachment", map[string]string{"filename": a.name}))
	h.Set("Cache-Control", "no-store")
	a.w.WriteHeader(http.StatusOK)
}

// Write implements io.Writer.
func (a *attachment) Write(p []byte) (int, error) {
	if err := context.Cause(a.ctx); err != nil {
		return 0, err
	}
	a.start()
	return a.w.Write(p)
}

func downloadProblem(id gang.ID, err error) error {
	if refusal, ok := errors.AsType[*client.Error](err); ok {
		return &rest.Problem{Status: refusal.StatusCode, Code: refusal.Code, Message: refusal.Message, RetryAfter: int(refusal.RetryAfter.Seconds())}
	}
	switch {
	case errors.As(err, new(*rest.Problem)), errors.Is(err, context.Canceled):
		return err
	case errors.Is(err, download.ErrNothing):
		return &rest.Problem{Status: http.StatusNotFound, Code: client.CodeNoArtifact, Param: "id", Message: err.Error()}
	case errors.Is(err, dirtar.ErrTooManyEntries):
		return gang.Refuse("cannot download %s: this agent's downloads have too many files; run gangd download %[1]s", id)
	case errors.Is(err, dirtar.ErrInvalid), errors.Is(err, dirtar.ErrProject):
		return gang.Refuse("cannot download %s: %v", id, err)
	}
	return &rest.Problem{Status: http.StatusBadGateway, Code: client.CodeBlobStore, Cause: err, RetryAfter: 1,
		Message: fmt.Sprintf("cannot read the files of %s: the blob store is unavailable, or has lost or damaged them", id)}
}
