package videoapi

import (
	"bufio"
	"bytes"
	"encoding/json"
	"errors"
	"io"
	"mime/multipart"
	"slices"
	"unicode/utf8"

	"github.com/gangd/gangd/internal/api/rest"
	"github.com/gangd/gangd/internal/gang"
	"github.com/gangd/gangd/internal/video"
)

const (
	// maxBodyFields includes the fields in groups.
	maxBodyFields     = 256
	maxFormFieldBytes = 64 << 10
	// maxJSONFieldBytes fits the longest prompt with every character escaped.
	maxJSONFieldBytes = 256 << 10
	maxFieldNameBytes = 80
	byteOrderMark     = "\ufeff"
)

// videoBody is a JSON or multipart request body, split into fields. The body's size limit bounds their size.
type videoBody struct {
	// catalog is nil for a remix, whose only field is the prompt.
	catalog    *video.Catalog
	fieldCount int
	// values holds the built-in fields except images, as JSON. sources holds the field from which each value came.
	values  map[string]json.RawMessage
	sources map[string]rawField
	// metadata holds the entries of form fields such as metadata[order].
	metadata map[string]string
	// images is keyed by input name, or by firstFrameField. imageSources has the field in which each was sent.
	images       map[string]video.Upload
	imageSources map[string]string
	// unused holds the other fields, in request order. They are interpreted last, because the model may be the last
	// field of the body.
	unused []rawField
}

func newVideoBody(catalog *video.Catalog) *videoBody {
	return &videoBody{
		catalog: catalog, values: make(map[string]json.RawMessage), sources: make(map[string]rawField), metadata: make(map[string]string),
		images: make(map[string]video.Upload), imageSources: make(map[string]string),
	}
}

func (b *videoBody) readJSON(r io.Reader) error {
	buffered := bufio.NewReader(r)
	switch head, _ := buffered.Peek(len(byteOrderMark)); {
	case string(head) == byteOrderMark:
		_, _ = buffered.Discard(len(head))
	case bytes.HasPrefix(head, []byte{0xff, 0xfe}), bytes.Contains(head, []byte{0}):
		return bodyProblem(errors.New("not UTF-8: convert it from UTF-16"))
	}
	return b.readObject(buffered, nil)
}

// readObject adds the fields of a JSON object that is inside the given groups. Unlike decoding into a map, it sees
// every value of a repeated name.
func (b *videoBody) readObject(r io.Reader, groups []string) error {
	in := json.NewDecoder(r)
	if first, err := in.Token(); err != nil {
		return bodyProblem(err)
	} else if first != json.Delim('{') {
		return bodyProblem(errors.New("expected a JSON object"))
	}
	for {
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
		if err := b.addCounted(rawField{sent: name, groups: groups, content: value}); err != nil {
			return err
		}
	}
}

func (b *videoBody) readForm(form *multipart.Reader) error {
	for {
		part, err := form.NextPart()
		if err == io.EOF { // not errors.Is, because the error of a truncated form also wraps io.EOF
			break
		}
		if err != nil {
			return bodyProblem(err)
		}
		f, err := readPart(part)
		if err != nil {
			return err
		}
		if err := b.addCounted(f); err != nil {
			return err
		}
	}
	if len(b.metadata) == 0 {
		return nil
	}
	return b.setValue(rawField{sent: "metadata", content: gang.Encode(b.metadata)})
}

func (b *videoBody) addCounted(f rawField) error {
	b.fieldCount++
	if b.fieldCount > maxBodyFields {
		return rest.Invalid("", "the request has more than %d fields", maxBodyFields)
	}
	return b.add(f)
}

func (b *videoBody) add(f rawField) error {
	if isGroup, err := b.addGroup(f); isGroup {
		return err
	}
	name := f.name()
	_, key := f.split()
	switch {
	case !b.isCommon(name):
		b.unused = append(b.unused, f)
		return nil
	case slices.Contains(imageFields, name):
		return b.addImage(f, firstFrameField)
	case name == "metadata" && key != "":
		return b.addMetadata(key, f.content)
	}
	return b.setValue(f)
}

// isCommon reports whether a field is accepted, and means the same for all models.
func (b *videoBody) isCommon(name string) bool {
	return name == "prompt" || b.catalog != nil && slices.Contains(video.RequestFields, name) && !slices.Contains(formatFields, name)
}

// setValue stores a built-in field, which must agree with any earlier field of the same name.
func (b *videoBody) setValue(f rawField) error {
	name := f.name()
	value, err := f.jsonValue()
	if err != nil {
		return err
	}
	if earlier, repeated := b.sources[name]; repeated {
		if _, err := chooseField([]rawField{earlier, f}); err != nil || f.isEmpty() {
			return err
		}
	}
	b.sources[name] = f
	b.values[name] = value
	return nil
}

func (b *videoBody) addMetadata(key string, text []byte) error {
	const limit = maxJSONFieldBytes / maxBodyFields
	if err := errors.Join(checkText("metadata", text, limit), checkText("metadata", []byte(key), limit)); err != nil {
		return err
	}
	value := string(bytes.TrimPrefix(text, []byte(byteOrderMark)))
	if earlier, repeated := b.metadata[key]; repeated && earlier != value {
		return rest.Invalid("metadata", "metadata[%.64s] has two different values: send it once", key)
	}
	b.metadata[key] = value
	return nil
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
