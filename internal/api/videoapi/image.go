package videoapi

import (
	"bytes"
	"cmp"
	"encoding/base64"
	"encoding/json"
	"net/http"
	"slices"
	"strings"

	"github.com/gangd/gangd/internal/api/rest"
	"github.com/gangd/gangd/internal/video"
)

const firstFrameField = "input_reference"

// imageFields lists the accepted names of the first frame's field: OpenAI's, and those of other video APIs.
var imageFields = []string{firstFrameField, "image", "image_url"}

// otherImageFields are further names of the first frame, from SGLang and vLLM-Omni. Unlike imageFields, a model may use
// them for inputs of its own.
var otherImageFields = []string{"image_reference", "input_references", "reference_url"}

// addImage uses a field as the image of an input, unless the field is empty.
func (b *videoBody) addImage(f rawField, input string) error {
	name := f.name()
	_, key := f.split()
	content := f.content
	if !f.isFile {
		if key == "detail" || key == "type" { // hints that accompany a URL in OpenAI's other APIs
			return nil
		}
		var err error
		content, err = decodeImage(f, input)
		if err != nil || content == nil {
			return err
		}
	}
	existing, repeated := b.images[input]
	switch {
	case len(content) > maxImageBytes:
		return rest.Invalid(name, "the image exceeds %d MiB", maxImageBytes>>20)
	case imageType(content) == "":
		return rest.Invalid(name, "the image must be JPEG, PNG, WebP, AVIF or HEIC")
	case !repeated || bytes.Equal(existing.Content, content):
	case b.imageSources[input] == f.path():
		return rest.Invalid(input, "%s takes one image", name)
	default:
		return rest.Invalid(input, "%s and %s hold different images: send one, in %s", b.imageSources[input], f.path(), input)
	}
	b.images[input] = video.Upload{Content: content, ContentType: imageType(content)}
	b.imageSources[input] = f.path()
	return nil
}

// imageURL returns the URL in a form's text, a JSON string or a JSON object. ok is false for any other value.
func imageURL(value []byte) (url string, ok bool) {
	if !json.Valid(value) {
		return string(value), true
	}
	if json.Unmarshal(value, &url) == nil {
		return url, true
	}
	var object struct {
		ImageURL string `json:"image_url"`
		URL      string `json:"url"`
	}
	err := json.Unmarshal(value, &object)
	url = cmp.Or(object.ImageURL, object.URL)
	return url, err == nil && url != ""
}

// toStandardBase64 converts base64 from the URL-safe alphabet to the standard one.
var toStandardBase64 = strings.NewReplacer("-", "+", "_", "/")

// decodeImage decodes a data URL or bare base64, and returns nil for an empty field. Remote URLs are never fetched: they
// could point into the cluster.
func decodeImage(f rawField, input string) ([]byte, error) {
	url, ok := imageURL(f.content)
	if !ok {
		return nil, unsupportedImageSource(f.name(), input)
	}
	url = strings.TrimSpace(url)
	if url == "" {
		return nil, nil
	}
	head, encoded, _ := strings.Cut(url, ",")
	isDataURL := strings.HasPrefix(head, "data:") && strings.HasSuffix(head, ";base64")
	if !isDataURL {
		encoded = url
	}
	content, err := base64.RawStdEncoding.DecodeString(toStandardBase64.Replace(strings.TrimRight(encoded, "=")))
	switch {
	case !isDataURL && (err != nil || imageType(content) == ""):
		return nil, unsupportedImageSource(f.name(), input)
	case err != nil:
		return nil, rest.Invalid(f.name(), "the data URL is not valid base64: %v", err)
	}
	return content, nil
}

func unsupportedImageSource(name, input string) error {
	return rest.Invalid(name, `send the image in %s, as a file upload or {"image_url": "data:image/png;base64,..."}; remote URLs, paths and file IDs are not supported`, input)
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
