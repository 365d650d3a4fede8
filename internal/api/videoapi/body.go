package videoapi

import (
	"bufio"
	"bytes"
	"encoding/json"
	"errors"
	"io"
	"mime/multipart"
	"slices"
	"strings"
	"unicode/utf8"

	"github.com/gangd/gangd/internal/api/rest"
	"github.com/gangd/gangd/internal/gang"
	"github.com/gangd/gangd/internal/video"
)

const (
	maxBodyFields     = 256
	maxFormFieldBytes = 64 << 10
	// maxJSONFieldBytes fits the longest prompt with every character escaped.
	maxJSONFieldBytes = 256 << 10
	maxFieldNameBytes = 80
	byteOrderMark     = "\ufeff"
)

// videoBody is a JSON or multipart request body, split into fields.
type videoBody struct {
	// catalog is nil for a remix, whose only field is the prompt.
	catalog *video.Catalog
	// values holds the built-in fields except images, as JSON.
	values map[string]json.RawMessage
	// images is keyed by input name, or by firstFrameField. imageField is the field in which the first frame was sent.
	images     map[string]video.Upload
	imageField string
	// deferred holds the fields that cannot be interpreted until the model is known. The body's size limit bounds their size.
	deferred []rawField
	// ignored lists the unknown fields in request order. It includes the deferred fields until markUsed removes them.
	ignored []string
}

func newVideoBody(catalog *video.Catalog) *videoBody {
	return &videoBody{catalog: catalog, values: make(map[string]json.RawMessage), images: make(map[string]video.Upload)}
}

// recognize returns the canonical name of a field, and reports whether the field means the same for all models. It
// adds any other field to the ignored list.
func (b *videoBody) recognize(name string) (canonical string, common bool) {
	name = name[:min(len(name), maxFieldNameBytes)]
	canonical = strings.ToLower(name)
	if canonical == "prompt" || b.catalog != nil && slices.Contains(video.RequestFields, canonical) && !slices.Contains(formatFields, canonical) {
		return canonical, true
	}
	if !slices.Contains(b.ignored, name) {
		b.ignored = append(b.ignored, name)
	}
	return canonical, false
}

func (b *videoBody) readJSON(r io.Reader) error {
	buffered := bufio.NewReader(r)
	switch head, _ := buffered.Peek(len(byteOrderMark)); {
	case string(head) == byteOrderMark:
		_, _ = buffered.Discard(len(head))
	case bytes.HasPrefix(head, []byte{0xff, 0xfe}), bytes.Contains(head, []byte{0}):
		return bodyProblem(errors.New("not UTF-8: convert it from UTF-16"))
	}
	in := json.NewDecoder(buffered)
	if first, err := in.Token(); err != nil {
		return bodyProblem(err)
	} else if first != json.Delim('{') {
		return bodyProblem(errors.New("expected a JSON object"))
	}
	for range maxBodyFields + 1 {
		token, err := in.Token()
		if err != nil {
			return bodyProblem(err)
		}
		name, isName := token.(string)
		if !isName { // the closing brace
			return bodyProblem(rest.EndOfJSON(in))
		}
		var value json.RawMessage
		if err := in.Decode(&value); err != nil {
			return bodyProblem(err)
		}
		if err := b.addJSON(name, value); err != nil {
			return err
		}
	}
	return rest.Invalid("", "the request has more than %d fields", maxBodyFields)
}

func (b *videoBody) addJSON(name string, value json.RawMessage) error {
	name, common := b.recognize(name)
	switch {
	case !common && b.dependsOnModel(name):
		b.deferred = append(b.deferred, rawField{name: name, content: value})
		return nil
	case !common:
		return nil
	case slices.Contains(imageFields, name):
		return b.addImageJSON(name, value)
	}
	b.values[name] = value
	return checkText(name, value, maxJSONFieldBytes)
}

func checkText(name string, text []byte, limit int) error {
	switch {
	case len(text) > limit:
		return rest.Invalid(name, "%s exceeds %d KiB", name, limit>>10)
	case !utf8.Valid(text):
		return rest.Invalid(name, "%s is not UTF-8: convert the request to UTF-8", name)
	}
	return nil
}

func (b *videoBody) readForm(form *multipart.Reader) error {
	objects := make(map[string]map[string]string) // from fields such as metadata[order]
	for range maxBodyFields + 1 {
		part, err := form.NextPart()
		if err == io.EOF { // not errors.Is, because the error of a truncated form also wraps io.EOF
			for name, object := range objects {
				if err := b.addJSON(name, gang.Encode(object)); err != nil {
					return err
				}
			}
			return nil
		}
		if err != nil {
			return bodyProblem(err)
		}
		if err := b.addPart(part, objects); err != nil {
			return err
		}
	}
	return rest.Invalid("", "the form has more than %d fields", maxBodyFields)
}

func (b *videoBody) addPart(part *multipart.Part, objects map[string]map[string]string) error {
	name, key, nested := strings.Cut(strings.TrimSuffix(part.FormName(), "]"), "[")
	name, common := b.recognize(name)
	switch {
	case !common && b.dependsOnModel(name):
		f, err := readPart(name, key, part)
		b.deferred = append(b.deferred, f)
		return err
	case !common:
		return nil
	case slices.Contains(imageFields, name):
		f, err := readPart(name, key, part)
		if err != nil {
			return err
		}
		return b.addImage(f)
	}
	limit := maxFormFieldBytes
	if nested {
		limit = maxJSONFieldBytes / maxBodyFields
	}
	text, err := io.ReadAll(io.LimitReader(part, int64(limit)+1))
	if err != nil {
		return bodyProblem(err)
	}
	if err := errors.Join(checkText(name, text, limit), checkText(name, []byte(key), limit)); err != nil {
		return err
	}
	text = bytes.TrimPrefix(text, []byte(byteOrderMark))
	switch {
	case nested && objects[name] == nil:
		objects[name] = map[string]string{key: string(text)}
	case nested:
		objects[name][key] = string(text)
	case name == "metadata" && json.Valid(text):
		b.values[name] = text
	default:
		b.values[name] = gang.Encode(string(text))
	}
	return nil
}
