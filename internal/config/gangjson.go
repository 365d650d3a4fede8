package config

import (
	"bytes"
	"encoding/json"
	"errors"
	"fmt"
	"io"

	"github.com/hashicorp/hcl/v2"
	hcljson "github.com/hashicorp/hcl/v2/json"

	"github.com/gangd/gangd/internal/gang"
	"github.com/gangd/gangd/internal/gang/attrs"
	"github.com/gangd/gangd/internal/textfile"
)

// ParseGangsJSON parses one gang as a JSON object, or several as an array of objects. The keys are the same as in
// HCL, and the block's label becomes "name".
func ParseGangsJSON(filename string, src []byte) ([]gang.Spec, error) {
	r, err := readGangsJSON(filename, src)
	if err != nil {
		return nil, err
	}
	return r.specs, r.result()
}

func readGangsJSON(filename string, src []byte) (*gangReader, error) {
	if len(src) <= MaxFileBytes { // a longer input may be truncated, and must stay too long
		src = textfile.Normalize(src)
	}
	doc := document{filename: filename, src: src}
	r := &gangReader{sources: map[string]*hcl.File{filename: {Bytes: src}}}
	objects, d := doc.objects()
	if d != nil {
		return nil, newParseError(hcl.Diagnostics{d}, r.sources)
	}
	r.specs = make([]gang.Spec, len(objects))
	for i, o := range objects {
		r.specs[i] = newSpec("")
		r.readJSONGang(doc, o, &r.specs[i])
	}
	return r, nil
}

func (r *gangReader) readJSONGang(doc document, object span, into *gang.Spec) {
	file, diags := hcljson.ParseWithStartPos(doc.src[object.from:object.to], doc.filename, doc.position(object.from))
	if diags.HasErrors() {
		r.diags = append(r.diags, diags...)
		return
	}
	gangRange := doc.rangeOf(object.from, object.from+1)
	d := &attrs.Draft{Spec: into}
	r.readGang(file.Body, d, gangRange, gangRange, appendGangAttributes(nil, d.Name())...)
}

// document is a source text that can convert byte offsets to HCL positions.
type document struct {
	filename string
	src      []byte
}

// span is a part of a document, in bytes.
type span struct{ from, to int }

// notUTF8 returns a diagnostic for the byte at an offset, which is not valid UTF-8.
func (d document) notUTF8(at int) *hcl.Diagnostic {
	return newDiagnostic("", d.rangeOf(at, at+1), "Invalid character encoding", "The input is not UTF-8. Save it as UTF-8.")
}

// objects returns the span of each gang object in the document.
func (d document) objects() ([]span, *hcl.Diagnostic) {
	if len(d.src) > MaxFileBytes {
		return nil, newDiagnostic("", d.rangeOf(0, 1), "Too large", fmt.Sprintf("The input has %d bytes; the limit is %d.", len(d.src), MaxFileBytes))
	}
	if at := textfile.IndexInvalid(d.src); at >= 0 {
		return nil, d.notUTF8(at)
	}
	var whole json.RawMessage
	dec := json.NewDecoder(bytes.NewReader(d.src))
	if err := dec.Decode(&whole); err != nil {
		return nil, d.syntaxDiagnostic(err)
	}
	end := int(dec.InputOffset())
	if _, err := dec.Token(); err != io.EOF {
		return nil, newDiagnostic("", d.rangeOf(end, end+1), "Invalid JSON", "Unexpected data after the JSON value.")
	}
	outer := span{end - len(whole), end}
	if whole[0] != '[' {
		return d.requireObjects([]span{outer})
	}
	return d.requireObjects(d.elements(outer))
}

// elements returns the spans of an array's elements. The array must be well formed.
func (d document) elements(array span) []span {
	var spans []span
	dec := json.NewDecoder(bytes.NewReader(d.src[array.from:array.to]))
	_, _ = dec.Token()
	for dec.More() {
		var element json.RawMessage
		_ = dec.Decode(&element)
		end := array.from + int(dec.InputOffset())
		spans = append(spans, span{end - len(element), end})
	}
	return spans
}

func (d document) requireObjects(spans []span) ([]span, *hcl.Diagnostic) {
	if len(spans) == 0 {
		return nil, newDiagnostic("", d.rangeOf(0, 1), "No gang", "The array must contain at least one object.")
	}
	for _, s := range spans {
		if d.src[s.from] != '{' {
			return nil, newDiagnostic("", d.rangeOf(s.from, s.to), "Not a gang", "Expected a JSON object, or an array of objects.")
		}
	}
	return spans, nil
}

func (d document) syntaxDiagnostic(err error) *hcl.Diagnostic {
	at := len(d.src)
	var syntax *json.SyntaxError
	if errors.As(err, &syntax) && syntax.Offset > 0 {
		at = int(syntax.Offset) - 1
	}
	return newDiagnostic("", d.rangeOf(at, at+1), "Invalid JSON", fmt.Sprintf("Parsing failed: %v.", err))
}

func (d document) rangeOf(from, to int) hcl.Range {
	return hcl.Range{Filename: d.filename, Start: d.position(from), End: d.position(to)}
}

func (d document) position(offset int) hcl.Pos {
	offset = min(offset, len(d.src))
	before := d.src[:offset]
	return hcl.Pos{
		Line:   bytes.Count(before, []byte{'\n'}) + 1,
		Column: offset - bytes.LastIndexByte(before, '\n'),
		Byte:   offset,
	}
}
