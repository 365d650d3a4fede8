package videoapi

import (
	"bytes"
	"cmp"
	"encoding/base64"
	"encoding/json"
	"io"
	"mime/multipart"
	"net/http"
	"slices"
	"strings"

	"github.com/gangd/gangd/internal/api/rest"
	"github.com/gangd/gangd/internal/video"
)

const firstFrameField = "input_reference"

// imageFields lists the accepted names of the first frame's field: OpenAI's, and those of other video APIs.
var imageFields = []string{firstFrameField, "image", "image_url"}

// readPart reads a form field that may be an image. It reads one byte more than the limit, so that the caller can
// detect an oversized image.
func readPart(name, key string, part *multipart.Part) (rawField, error) {
	isFile := part.FileName() != ""
	limit := int64(MaxBodyBytes)
	if isFile {
		limit = maxImageBytes
	}
	content, err := io.ReadAll(io.LimitReader(part, limit+1))
	return rawField{name: name, key: key, content: content, isForm: true, isFile: isFile}, bodyProblem(err)
}

func (b *videoBody) addImage(f rawField) error {
	switch {
	case f.isFile:
		return b.setImage(f.name, f.content)
	case f.key == "detail" || f.key == "type": // hints that accompany a URL in OpenAI's other APIs
		return nil
	case json.Valid(f.content):
		return b.addImageJSON(f.name, f.content)
	}
	return b.addImageURL(f.name, string(f.content))
}

// imageInput returns the name under which the image of a field is kept.
func imageInput(field string) string {
	if slices.Contains(imageFields, field) {
		return firstFrameField
	}
	return field
}

// addImageJSON reads a URL, or an object that contains one.
func (b *videoBody) addImageJSON(name string, value json.RawMessage) error {
	var object struct {
		ImageURL string `json:"image_url"`
		URL      string `json:"url"`
	}
	if json.Unmarshal(value, &object.URL) == nil {
		return b.addImageURL(name, object.URL)
	}
	if json.Unmarshal(value, &object) != nil || cmp.Or(object.ImageURL, object.URL) == "" {
		return unsupportedImageSource(name)
	}
	return b.addImageURL(name, cmp.Or(object.ImageURL, object.URL))
}

// toStandardBase64 converts base64 from the URL-safe alphabet to the standard one.
var toStandardBase64 = strings.NewReplacer("-", "+", "_", "/")

// addImageURL decodes a data URL or bare base64. Remote URLs are never fetched: they could point
// into the cluster.
func (b *videoBody) addImageURL(name, url string) error {
	url = strings.TrimSpace(url)
	if url == "" {
		return nil
	}
	head, encoded, _ := strings.Cut(url, ",")
	isDataURL := strings.HasPrefix(head, "data:") && strings.HasSuffix(head, ";base64")
	if !isDataURL {
		encoded = url
	}
	content, err := base64.RawStdEncoding.DecodeString(toStandardBase64.Replace(strings.TrimRight(encoded, "=")))
	switch {
	case !isDataURL && (err != nil || imageType(content) == ""):
		return unsupportedImageSource(name)
	case err != nil:
		return rest.Invalid(name, "the data URL is not valid base64: %v", err)
	}
	return b.setImage(name, content)
}

func unsupportedImageSource(name string) error {
	return rest.Invalid(name, `send the image in %s, as a file upload or {"image_url": "data:image/png;base64,..."}; remote URLs, paths and file IDs are not supported`, imageInput(name))
}

func (b *videoBody) setImage(name string, content []byte) error {
	input := imageInput(name)
	existing, repeated := b.images[input]
	switch {
	case len(content) > maxImageBytes:
		return rest.Invalid(name, "the image exceeds %d MiB", maxImageBytes>>20)
	case imageType(content) == "":
		return rest.Invalid(name, "the image must be JPEG, PNG, WebP, AVIF or HEIC")
	case !repeated || bytes.Equal(existing.Content, content):
	case input != firstFrameField:
		return rest.Invalid(name, "%s takes one image", name)
	default:
		return rest.Invalid("input_reference", "%s and %s hold different images: send one, in input_reference", b.imageField, name)
	}
	b.images[input] = video.Upload{Content: content, ContentType: imageType(content)}
	if input == firstFrameField {
		b.imageField = name
	}
	return nil
}

// imageType detects a supported format from the content, because clients mislabel files. It
// returns "" for anything else.
func imageType(content []byte) string {
	if video.IsHEIF(content) {
		return "image/heif"
	}
	if kind := http.DetectContentType(content); slices.Contains([]string{"image/jpeg", "image/png", "image/webp"}, kind) {
		return kind
	}
	return ""
}
