package videoapi

import (
	"bytes"
	"encoding/json"
	"io"
	"mime/multipart"
	"regexp"
	"strings"

	"github.com/gangd/gangd/internal/api/rest"
	"github.com/gangd/gangd/internal/gang"
)

// rawField is a field as it was sent.
type rawField struct {
	// sent is the field's name in the body, or in its group.
	sent string
	// groups lists the groups that contain the field, outermost first.
	groups []string
	// content is JSON, unless isForm is set.
	content        []byte
	isForm, isFile bool
}

// readPart reads a form field. Of a file, it reads one byte more than an image may have, so that the caller can
// detect an oversized image.
func readPart(part *multipart.Part) (rawField, error) {
	isFile := part.FileName() != ""
	limit := int64(MaxBodyBytes)
	if isFile {
		limit = maxImageBytes
	}
	content, err := io.ReadAll(io.LimitReader(part, limit+1))
	return rawField{sent: part.FormName(), content: content, isForm: true, isFile: isFile}, bodyProblem(err)
}

// split separates the name of a form field such as metadata[order] from its key. It shortens a long name.
func (f rawField) split() (name, key string) {
	name = f.sent
	if f.isForm {
		name, key, _ = strings.Cut(strings.TrimSuffix(name, "]"), "[")
	}
	return shortName(name), key
}

func shortName(name string) string {
	return strings.ToValidUTF8(name[:min(len(name), maxFieldNameBytes)], "?")
}

// name returns the field's canonical name.
func (f rawField) name() string {
	name, _ := f.split()
	return strings.ToLower(name)
}

// path returns the name for messages, such as extra_params.seed.
func (f rawField) path() string {
	name, _ := f.split()
	if len(f.groups) == 0 {
		return name
	}
	return strings.Join(f.groups, ".") + "." + name
}

// isEmpty reports whether the value is null, or the empty string that forms send for null.
func (f rawField) isEmpty() bool {
	return len(f.content) == 0 || !f.isForm && (string(f.content) == "null" || string(f.content) == `""`)
}

// jsonValue returns the value of a field that is not an image.
func (f rawField) jsonValue() (json.RawMessage, error) {
	name := f.name()
	if !f.isForm {
		return f.content, checkText(name, f.content, maxJSONFieldBytes)
	}
	if _, key := f.split(); key != "" {
		return nil, rest.Invalid(name, "%s must be a single value", name)
	}
	if err := checkText(name, f.content, maxFormFieldBytes); err != nil {
		return nil, err
	}
	text := bytes.TrimPrefix(f.content, []byte(byteOrderMark))
	if name == "metadata" && json.Valid(text) {
		return text, nil
	}
	return gang.Encode(string(text)), nil
}

// unquoted returns the content without the quoting of JSON strings, because clients also send objects as strings.
func (f rawField) unquoted() []byte {
	content := bytes.TrimPrefix(f.content, []byte(byteOrderMark))
	for range maxNesting {
		content = bytes.TrimSpace(content)
		var text string
		if !bytes.HasPrefix(content, []byte(`"`)) || json.Unmarshal(content, &text) != nil {
			break
		}
		content = []byte(text)
	}
	return content
}

// wholeNumberPattern captures the integer in a number such as 4.0.
var wholeNumberPattern = regexp.MustCompile(`^(-?\d+)\.0*$`)

// agreesWith reports whether two fields have the same value. 4, 4.0 and "4" are the same.
func (f rawField) agreesWith(other rawField) bool {
	canonical := func(f rawField) []byte { return wholeNumberPattern.ReplaceAll(f.unquoted(), []byte("$1")) }
	return bytes.Equal(canonical(f), canonical(other))
}

// chooseField returns the one value of fields that have the same name, and refuses values that differ. An empty value
// yields to any other. The result is in a group if any of the values is.
func chooseField(fields []rawField) (rawField, error) {
	chosen := fields[0]
	for _, f := range fields[1:] {
		if f.isEmpty() {
			continue
		}
		if !chosen.isEmpty() && !f.agreesWith(chosen) {
			return f, rest.Invalid(f.name(), "%s (%.40s) conflicts with %s (%.40s): send it once", chosen.path(), chosen.content, f.path(), f.content)
		}
		if !chosen.isEmpty() && len(f.groups) == 0 {
			f.groups = chosen.groups
		}
		chosen = f
	}
	return chosen, nil
}
