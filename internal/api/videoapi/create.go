package videoapi

import (
	"context"
	"errors"
	"fmt"
	"io"
	"mime"
	"mime/multipart"
	"net/http"
	"strconv"

	"github.com/gangd/gangd/gangd/client"
	"github.com/gangd/gangd/internal/api/rest"
	"github.com/gangd/gangd/internal/config"
	"github.com/gangd/gangd/internal/gang"
	"github.com/gangd/gangd/internal/video"
)

const (
	// maxImageBytes limits an uploaded image, and MaxBodyBytes the request body.
	maxImageBytes = 10 << 20
	MaxBodyBytes  = 16 << 20
	// maxLargeUploads limits the concurrent requests of more than 1 MiB, and maxLargeUploadsPerToken limits them for
	// each token.
	maxLargeUploads, maxLargeUploadsPerToken = 24, 8
)

// readSubmission parses a request for a video.
func (s *API) readSubmission(r *http.Request) (sub video.Submission, err error) {
	body := newVideoBody(s.videos.Catalog())
	sub, err = s.readVideoBody(r, body)
	if err != nil {
		return sub, err
	}
	var model string
	if err := body.decode("model", &model); err != nil {
		return sub, err
	}
	if err := s.checkVersion(r, model); err != nil {
		return sub, err
	}
	sub.Request, sub.Tenant, err = body.parseRequest()
	if err != nil {
		return sub, err
	}
	if url := sub.Request.Webhook; url != "" {
		if err := s.videos.CheckURL(url); err != nil {
			return sub, rest.Invalid("webhook_url", "%v", err)
		}
	}
	first := body.images[firstFrameField]
	delete(body.images, firstFrameField)
	sub.Image = first.Content
	sub.ImageType = first.ContentType
	sub.Images = body.images
	if len(sub.Image) > 0 && sub.Request.Size == "" {
		sub.Request.ImageSize = s.videos.ImageSize(sub.Image)
	}
	sub.Tenant, err = tenantOf(r, sub.Tenant)
	return sub, err
}

// readVideoBody decodes a JSON or multipart body, and returns a submission with the idempotency key and retry flag
// from the headers. OpenAI's SDKs use both encodings, and send a retry count instead of a key.
func (s *API) readVideoBody(r *http.Request, into *videoBody) (sub video.Submission, err error) {
	sub.Key = r.Header.Get("Idempotency-Key")
	if len(sub.Key) > rest.MaxKeyBytes {
		return sub, rest.Invalid("Idempotency-Key", "Idempotency-Key exceeds %d bytes", rest.MaxKeyBytes)
	}
	retries, err := strconv.Atoi(r.Header.Get(retryCountHeader))
	sub.Retry = err == nil && retries > 0 && sub.Key == "" // with a key, the key alone identifies retries

	body := &largeBody{Reader: r.Body, reserve: func() error { return s.reserveLargeUpload(r) }}
	kind, params, err := mime.ParseMediaType(r.Header.Get("Content-Type"))
	switch {
	case err == nil && kind == "multipart/form-data":
		err = into.readForm(multipart.NewReader(body, params["boundary"]))
	case err == nil && kind == "application/json":
		err = into.readJSON(body)
	default:
		err = &rest.Problem{Status: http.StatusUnsupportedMediaType, Code: client.CodeUnsupportedMediaType, Param: "Content-Type",
			Message: fmt.Sprintf("unsupported Content-Type %.80q: use application/json or multipart/form-data", r.Header.Get("Content-Type"))}
	}
	return sub, err
}

// largeBody reserves a large-upload slot once it has read more than the ordinary body limit. A request with an image
// can use up to 64 MiB of memory until its response is sent.
type largeBody struct {
	io.Reader
	bytesRead int64
	reserve   func() error
	// refusal is the error of a failed reservation. Every later read returns it again, because buffered readers may
	// drop an error.
	refusal error
}

// Read implements io.Reader.
func (b *largeBody) Read(p []byte) (int, error) {
	if b.refusal != nil {
		return 0, b.refusal
	}
	n, err := b.Reader.Read(p)
	wasSmall := b.bytesRead <= config.MaxFileBytes
	b.bytesRead += int64(n)
	if wasSmall && b.bytesRead > config.MaxFileBytes {
		b.refusal = b.reserve()
		if b.refusal != nil {
			return 0, b.refusal
		}
	}
	return n, err
}

// reserveLargeUpload takes a large-upload slot, which is released when the request ends.
func (s *API) reserveLargeUpload(r *http.Request) error {
	token := rest.InfoOf(r).Caller.ID
	if !s.largeUploadsByToken.Acquire(token) {
		return fmt.Errorf("limit of %d concurrent large uploads per token reached: %w", maxLargeUploadsPerToken, gang.ErrOverloaded)
	}
	if !s.largeUploads.Acquire("") {
		s.largeUploadsByToken.Release(token)
		return fmt.Errorf("limit of %d concurrent large uploads reached: %w", maxLargeUploads, gang.ErrOverloaded)
	}
	context.AfterFunc(r.Context(), func() {
		s.largeUploads.Release("")
		s.largeUploadsByToken.Release(token)
	})
	return nil
}

// bodyProblem converts an error from decoding a body to a problem. It returns nil if err is nil.
func bodyProblem(err error) error {
	var tooLarge *http.MaxBytesError
	switch {
	case err == nil:
		return nil
	case errors.Is(err, gang.ErrOverloaded):
		return err
	case errors.As(err, &tooLarge):
		return &rest.Problem{Status: http.StatusRequestEntityTooLarge, Code: client.CodeTooLarge,
			Message: fmt.Sprintf("the request body exceeds %d MiB: use a smaller image", tooLarge.Limit>>20)}
	}
	return &rest.Problem{Status: http.StatusBadRequest, Code: client.CodeUnreadable, Message: fmt.Sprintf("invalid request body: %v", err)}
}
