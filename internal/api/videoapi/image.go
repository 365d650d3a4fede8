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

// imageFields are OpenAI's name for the first frame, and those of other video APIs.
var imageFields = []string{"input_reference", "image", "image_url"}

// addImagePart reads a form field. key is the part of its name in brackets, if any.
func (b *videoBody) addImagePart(name, key string, part *multipart.Part) error {
	isFile, limit := part.FileName() != "", int64(MaxBodyBytes)
	if isFile {
		limit = maxImageBytes
	}
	content, err := io.ReadAll(io.LimitReader(part, limit+1))
	switch {
	case err != nil:
		return bodyProblem(err)
	case isFile:
		return b.setImage(name, content)
	case key == "detail" || key == "type": // hints that accompany a URL in OpenAI's other APIs
		return nil
	case json.Valid(content):
		return b.addImageJSON(name, content)
	}
	return b.addImageURL(name, string(content))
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

// standardBase64 converts the URL-safe alphabet.
var standardBase64 = strings.NewReplacer("-", "+", "_", "/")

// addImageURL decodes a data URL or bare base64. Remote URLs are never fetched: they could point
// into the cluster.
func (b *videoBody) addImageURL(name, url string) error {
	if url = strings.TrimSpace(url); url == "" {
		return nil
	}
	head, encoded, _ := strings.Cut(url, ",")
	isDataURL := strings.HasPrefix(head, "data:") && strings.HasSuffix(head, ";base64")
	if !isDataURL {
		encoded = url
	}
	content, err := base64.RawStdEncoding.DecodeString(standardBase64.Replace(strings.TrimRight(encoded, "=")))
	switch {
	case !isDataURL && (err != nil || imageType(content) == ""):
		return unsupportedImageSource(name)
	case err != nil:
		return rest.Invalid(name, "the data URL is not valid base64: %v", err)
	}
	return b.setImage(name, content)
}

func unsupportedImageSource(name string) error {
	return rest.Invalid(name, `send the image in input_reference, as a file upload or {"image_url": "data:image/png;base64,..."}; remote URLs, paths and file IDs are not supported`)
}

func (b *videoBody) setImage(name string, content []byte) error {
	switch {
	case len(content) > maxImageBytes:
		return rest.Invalid(name, "the image exceeds %d MiB", maxImageBytes>>20)
	case imageType(content) == "":
		return rest.Invalid(name, "the image must be JPEG, PNG, WebP, AVIF or HEIC")
	case b.image != nil && !bytes.Equal(b.image, content):
		return rest.Invalid("input_reference", "%s and %s hold different images: send one, in input_reference", b.imageField, name)
	}
	b.image, b.imageField = content, name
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
