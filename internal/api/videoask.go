package api

import (
	"bytes"
	"cmp"
	"context"
	"encoding/base64"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"mime"
	"mime/multipart"
	"net/http"
	"reflect"
	"slices"
	"strconv"
	"strings"

	"github.com/gangd/gangd/gangd/client"
	"github.com/gangd/gangd/internal/config"
	"github.com/gangd/gangd/internal/gang"
	"github.com/gangd/gangd/internal/video"
)

const (
	// maxImageBytes bounds the image that a video begins with, and maxAskBytes what it travels in.
	maxImageBytes = 10 << 20
	maxAskBytes   = 16 << 20
	maxKeyBytes   = 255
	// maxBulky requests of more than 1 MiB are under way at one time, and maxBulkyOf with one token.
	maxBulky, maxBulkyOf = 24, 8
	// A form has so many fields at most; each that is no file is bounded too.
	maxFormFields     = 64
	maxFormFieldBytes = 64 << 10
)

// readAsk reads a request for a video.
func (s *Server) readAsk(r *http.Request) (video.Ask, error) {
	var body client.VideoRequest
	ask, err := s.readVideoBody(r, &body)
	if err != nil {
		return ask, err
	}
	if body.InputReference != nil {
		if ask.Image, err = decodeImage(body.InputReference); err != nil {
			return ask, err
		}
	}
	if ask.Image != nil {
		if ask.ImageType, err = imageType(ask.Image); err != nil {
			return ask, err
		}
	}
	if body.WebhookURL != "" {
		if err := s.videos.CheckURL(body.WebhookURL); err != nil {
			return ask, invalid("webhook_url", "%v", err)
		}
	}
	ask.Request = video.Request{
		Model: body.Model, Prompt: body.Prompt, Negative: body.NegativePrompt, Seconds: int(body.Seconds), Size: body.Size, Tier: body.Tier,
		Seed: body.Seed, DeadlineSeconds: int(body.DeadlineSeconds), Metadata: body.Metadata, Webhook: body.WebhookURL,
	}
	ask.Tenant, err = tenantOf(r, body.Tenant)
	return ask, err
}

// readVideoBody decodes a body that is JSON or a form, and says what else the request tells: OpenAI's
// clients send both, no key, and how often they have tried.
func (s *Server) readVideoBody(r *http.Request, into any) (ask video.Ask, err error) {
	ask.Key = r.Header.Get("Idempotency-Key")
	if len(ask.Key) > maxKeyBytes {
		return ask, invalid("Idempotency-Key", "Idempotency-Key exceeds %d bytes", maxKeyBytes)
	}
	retries, err := strconv.Atoi(r.Header.Get("X-Stainless-Retry-Count"))
	ask.Again = err == nil && retries > 0 && ask.Key == "" // a key says itself what is the same

	body := &bulkyBody{Reader: r.Body, room: func() error { return s.roomForBulk(r) }}
	kind, params, err := mime.ParseMediaType(r.Header.Get("Content-Type"))
	switch {
	case err == nil && kind == "multipart/form-data":
		ask.Image, err = readForm(multipart.NewReader(body, params["boundary"]), into)
	case err == nil && kind == "application/json":
		err = bodyProblem(json.NewDecoder(body).Decode(into))
	default:
		err = &problem{status: http.StatusUnsupportedMediaType, code: client.CodeUnsupportedMediaType, param: "Content-Type",
			message: fmt.Sprintf("unsupported Content-Type %.80q: use application/json or multipart/form-data", r.Header.Get("Content-Type"))}
	}
	return ask, err
}

// bulkyBody asks for room before it is larger than other bodies may be: one with an image takes up to
// 64 MiB of memory until it is answered.
type bulkyBody struct {
	io.Reader
	read int64
	room func() error
}

// Read implements io.Reader.
func (b *bulkyBody) Read(p []byte) (int, error) {
	n, err := b.Reader.Read(p)
	small := b.read <= config.MaxFileBytes
	if b.read += int64(n); small && b.read > config.MaxFileBytes {
		if full := b.room(); full != nil {
			return 0, full
		}
	}
	return n, err
}

// roomForBulk is held until the request is answered.
func (s *Server) roomForBulk(r *http.Request) error {
	of := visitOf(r).who.ID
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

// bodyProblem says what is wrong with a body that cannot be decoded; nil where nothing is.
func bodyProblem(err error) error {
	var tooLarge *http.MaxBytesError
	var mistyped *json.UnmarshalTypeError
	switch {
	case err == nil:
		return nil
	case errors.Is(err, gang.ErrOverloaded):
		return err
	case errors.As(err, &tooLarge):
		return &problem{status: http.StatusRequestEntityTooLarge, code: client.CodeTooLarge,
			message: fmt.Sprintf("the request body exceeds %d MiB: use a smaller image", tooLarge.Limit>>20)}
	case errors.As(err, &mistyped) && mistyped.Field != "":
		return invalid(mistyped.Field, "%s must be %s, got %s", mistyped.Field, jsonType(mistyped.Type), mistyped.Value)
	}
	return &problem{status: http.StatusBadRequest, code: client.CodeUnreadable, message: fmt.Sprintf("invalid request body: %v", err)}
}

// jsonType names the JSON type of a video request's field.
func jsonType(t reflect.Type) string {
	switch t.Kind() {
	case reflect.String:
		return "a string"
	case reflect.Int, reflect.Int64:
		return "an integer"
	}
	return "an object"
}

// readForm takes the fields of a form as those of JSON, and returns the image if one is a file.
func readForm(form *multipart.Reader, into any) (image []byte, err error) {
	fields := make(map[string]any)
	for range maxFormFields {
		part, err := form.NextPart()
		if err == io.EOF { // a form that was cut off has an error that wraps it
			return image, bodyProblem(json.NewDecoder(bytes.NewReader(gang.Encode(fields))).Decode(into))
		}
		if err != nil {
			return nil, bodyProblem(err)
		}
		name, limit := part.FormName(), maxFormFieldBytes
		isImage := name == "input_reference" && part.FileName() != ""
		if isImage {
			limit = maxImageBytes
		}
		content, err := io.ReadAll(io.LimitReader(part, int64(limit)+1))
		switch {
		case err != nil:
			return nil, bodyProblem(err)
		case len(content) > limit:
			return nil, invalid(name, "%.80s exceeds %d KiB", name, limit>>10)
		case isImage:
			image = content
		default:
			addField(fields, name, content)
		}
	}
	return nil, invalid("", "the form has more than %d fields", maxFormFields)
}

// addField adds one that may be a part of another, as in metadata[order], or JSON itself.
func addField(fields map[string]any, name string, content []byte) {
	whole, key, isPart := strings.Cut(strings.TrimSuffix(name, "]"), "[")
	switch {
	case isPart:
		parts, _ := fields[whole].(map[string]string)
		if parts == nil {
			parts = make(map[string]string)
			fields[whole] = parts
		}
		parts[key] = string(content)
	case slices.Contains([]string{"seed", "metadata", "input_reference"}, name) && json.Valid(content):
		fields[name] = json.RawMessage(content)
	default:
		fields[name] = string(content)
	}
}

// decodeImage reads the image that is written into an address. Others are not fetched: they could lead
// anywhere, and change between two looks.
func decodeImage(i *client.ImageReference) ([]byte, error) {
	head, encoded, _ := strings.Cut(i.ImageURL, ",")
	if !strings.HasPrefix(head, "data:") || !strings.HasSuffix(head, ";base64") {
		return nil, invalid("input_reference", `input_reference must be a file upload or {"image_url": "data:image/png;base64,..."}; remote URLs and file IDs are not supported`)
	}
	content, err := base64.StdEncoding.DecodeString(encoded)
	if err != nil {
		return nil, invalid("input_reference", "image_url is not valid base64: %v", err)
	}
	return content, nil
}

// imageType goes by the content: what a client calls it, if anything, may be wrong.
func imageType(content []byte) (string, error) {
	kind := http.DetectContentType(content)
	switch {
	case len(content) > maxImageBytes:
		return "", invalid("input_reference", "the image exceeds %d MiB", maxImageBytes>>20)
	case !slices.Contains([]string{"image/jpeg", "image/png", "image/webp"}, kind):
		return "", invalid("input_reference", "the image must be JPEG, PNG or WebP")
	}
	return kind, nil
}

func (s *Server) remixVideo(w http.ResponseWriter, r *http.Request) error {
	old, err := s.video(r)
	if err != nil {
		return err
	}
	if old.State != video.Succeeded {
		return &problem{status: http.StatusConflict, code: client.CodeNotCompleted, param: "id", message: fmt.Sprintf("cannot remix %s (%s): only completed videos can be remixed", old.ID, old.State)}
	}
	var body client.RemixRequest
	ask, err := s.readVideoBody(r, &body)
	if err != nil {
		return err
	}
	// What changes is the prompt alone: the same noise and first image, in the same tier and size.
	ask.Tenant, ask.Request = old.Tenant, old.Request
	ask.Request.Prompt, ask.Request.Remixes = body.Prompt, old.ID
	ask.Request.Seed, ask.Request.Model = &old.Seed, cmp.Or(old.Plan.Model, old.Request.Model)
	if ask.Image, ask.ImageType, err = s.imageOf(r, &old); err != nil {
		return err
	}
	ask.Request.Image = nil
	return s.create(w, r, ask)
}

// imageOf is what a video began with, if with one.
func (s *Server) imageOf(r *http.Request, v *video.View) ([]byte, string, error) {
	a := v.Request.Image
	if a == nil {
		return nil, "", nil
	}
	if a.Bytes > config.MaxFileBytes {
		if err := s.roomForBulk(r); err != nil {
			return nil, "", err
		}
	}
	body, err := s.videos.Open(r.Context(), *a)
	if err != nil {
		return nil, "", fileProblem(v.ID, "image", err)
	}
	defer body.Close()
	content, err := io.ReadAll(io.LimitReader(body, maxImageBytes))
	if err != nil {
		return nil, "", fileProblem(v.ID, "image", err)
	}
	return content, a.ContentType, nil
}
