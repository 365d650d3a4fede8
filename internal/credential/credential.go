// Package credential finds the credentials among files, so that gangd can refuse to upload or publish them.
//
// A file that git tracks is never reported, because its owner has shared it on purpose.
package credential

import (
	"bytes"
	"errors"
	"fmt"
	"io"
	"os"
	"path/filepath"
	"slices"
	"strconv"
	"strings"

	"golang.org/x/text/encoding/unicode"
	"golang.org/x/text/transform"
)

// HeadBytes is how much of a file is examined.
const HeadBytes = 256 << 10

// minTokenBytes is the length of the shortest valid token. A shorter one is a placeholder, which any file may contain.
const minTokenBytes = 32

// Finding is a file that holds a credential.
type Finding struct {
	// Name is the file's slash-separated path in the upload, and Path is the local one.
	Name, Path string
	// Kind is a description, such as "a private key".
	Kind string
}

// Finder examines files. It is safe for concurrent use if its isTracked is.
type Finder struct {
	tokens    [][]byte
	isTracked func(path string) bool
}

// NewFinder returns a Finder that also looks for the caller's own tokens. isTracked reports whether git tracks a file.
func NewFinder(tokens []string, isTracked func(path string) bool) *Finder {
	f := &Finder{isTracked: isTracked}
	for _, token := range tokens {
		if len(token) >= minTokenBytes {
			f.tokens = append(f.tokens, []byte(token))
		}
	}
	return f
}

// Examine reports whether the local file at path is a credential. name is its path in the upload, and head is its first
// HeadBytes.
func (f *Finder) Examine(path, name string, head []byte) (Finding, bool) {
	// PowerShell writes UTF-16. Package textfile would also convert line ends, which costs as much as packing the file.
	text, _, _ := transform.Bytes(unicode.BOMOverride(transform.Nop), head) // it cannot fail
	kind := kindOf(name, head, text)
	if slices.ContainsFunc(f.tokens, func(token []byte) bool { return bytes.Contains(text, token) }) {
		kind = "your gangd token"
	}
	if kind == "" {
		return Finding{}, false
	}
	found := Finding{Name: name, Path: path, Kind: kind}
	return found, !f.isTracked(found.Path)
}

// ExamineLinked is like Examine, for a file that is reached through a symbolic link. A link can give a credential a
// harmless name, so the file's own path counts too.
func (f *Finder) ExamineLinked(path, name string, head []byte) (Finding, bool) {
	found, ok := f.Examine(path, name, head)
	if !ok {
		found, ok = f.Examine(path, path, head)
		found.Name = name
	}
	return found, ok
}

// Search reads the named files of dir, and returns the credentials among them.
func (f *Finder) Search(dir string, names []string) ([]Finding, error) {
	var findings []Finding
	for _, name := range names {
		head, err := readHead(filepath.Join(dir, name))
		if err != nil {
			return nil, err
		}
		if found, ok := f.Examine(filepath.Join(dir, name), name, head); ok {
			findings = append(findings, found)
		}
	}
	return findings, nil
}

func readHead(path string) ([]byte, error) {
	file, err := os.Open(path)
	if err != nil {
		return nil, err
	}
	defer file.Close()
	return io.ReadAll(io.LimitReader(file, HeadBytes))
}

// Refusal returns an error that lists the findings, followed by what the user can do. It is nil without findings.
func Refusal(subject string, findings []Finding, remedies ...string) error {
	if len(findings) == 0 {
		return nil
	}
	var text strings.Builder
	fmt.Fprintf(&text, "%s has credentials that git does not track:\n", subject)
	for _, found := range findings {
		fmt.Fprintf(&text, "  %s (%s)\n", quoteIfNeeded(found.Name), found.Kind)
	}
	text.WriteString("Nothing was uploaded. For each file, do one of these:")
	for _, remedy := range remedies {
		text.WriteString("\n  - " + remedy)
	}
	return errors.New(text.String())
}

func quoteIfNeeded(name string) string {
	if quoted := strconv.Quote(name); quoted != `"`+name+`"` {
		return quoted
	}
	return name
}
