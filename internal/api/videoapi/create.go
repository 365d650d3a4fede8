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
	maxBulky, maxBulkyOf = 24, 8
)

// readSubmission parses a request for a video, and lists its unknown fields.
func (s *API) readAsk(r *http.Request) (ask video.Ask, ignored []string, err error) {
	body := newVideoBody(s.videos.Catalog())
	ask, err = s.readVideoBody(r, body)
	if err != nil {
		return ask, nil, err
	}
	ask.Request, ask.Tenant, err = body.request()
	if err != nil {
		return ask, nil, err
	}
	if url := ask.Request.Webhook; url != "" {
		if err := s.videos.CheckURL(url); err != nil {
			return ask, nil, rest.Invalid("webhook_url", "%v", err)
		}
	}
	first := body.images[firstFrame]
	delete(body.images, firstFrame)
	ask.Image = first.Content
	ask.ImageType = first.ContentType
	ask.Images = body.images
	if len(ask.Image) > 0 && ask.Request.Size == "" {
		ask.Request.ImageSize = s.videos.ImageSize(ask.Image)
	}
	ask.Tenant, err = tenantOf(r, ask.Tenant)
	return ask, body.ignored, err
}

// readVideoBody decodes a JSON or multipart body, and returns a submission with the idempotency key and retry flag
// from the headers. OpenAI's SDKs use both encodings, and send a retry count instead of a key.
func (s *API) readVideoBody(r *http.Request, into *videoBody) (ask video.Ask, err error) {
	ask.Key = r.Header.Get("Idempotency-Key")
	if len(ask.Key) > rest.MaxKeyBytes {
		return ask, rest.Invalid("Idempotency-Key", "Idempotency-Key exceeds %d bytes", rest.MaxKeyBytes)
	}
	retries, err := strconv.Atoi(r.Header.Get(retryCountHeader))
	ask.Again = err == nil && retries > 0 && ask.Key == "" // a key identifies retries by itself

	body := &bulkyBody{Reader: r.Body, room: func() error { return s.roomForBulk(r) }}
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
	return ask, err
}

// largeBody reserves a large-upload slot once it has read more than the ordinary body limit. A request with an image
// can use up to 64 MiB of memory until its response is sent.
type bulkyBody struct {
	io.Reader
	read int64
	room func() error
	// refused is returned by every later read, because buffered readers may drop an error.
	refused error
}

// Read implements io.Reader.
func (b *bulkyBody) Read(p []byte) (int, error) {
	if b.refused != nil {
		return 0, b.refused
	}
	n, err := b.Reader.Read(p)
	small := b.read <= config.MaxFileBytes
	b.read += int64(n)
	if small && b.read > config.MaxFileBytes {
		b.refused = b.room()
		if b.refused != nil {
			return 0, b.refused
		}
	}
	return n, err
}

// reserveLargeUpload takes a large-upload slot, which is released when the request ends.
func (s *API) roomForBulk(r *http.Request) error {
	of := rest.VisitOf(r).Who.ID
	if !s.bulkyOf.Take(of) {
		return fmt.Errorf("limit of %d concurrent large uploads per token reached: %w", maxBulkyOf, gang.ErrOverloaded)
	}
	if !s.bulky.Take("") {
		s.bulkyOf.Give(of)
		return fmt.Errorf("limit of %d concurrent large uploads reached: %w", maxBulky, gang.ErrOverloaded)
	}
	context.AfterFunc(r.Context(), func() {
		s.bulky.Give("")
		s.bulkyOf.Give(of)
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
