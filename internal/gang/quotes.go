package gang

import (
	"bytes"
	"regexp"
)

// quoteStarts match where a reason begins to quote a program, in the words of every release. The first group is kept.
// A quotation can contain anything, so all that follows it is removed too. Each pattern begins with a
// literal, which makes the search fast.
var quoteStarts = []*regexp.Regexp{
	regexp.MustCompile(`() \(its last line: `),
	regexp.MustCompile(`(); last output: `),
	regexp.MustCompile(`(?s)(rank \d+: .*?): `),           // an error's class, which can be any text, and its message
	regexp.MustCompile(`(?s)(rank \d+ failed \(.*?\)): `), // the same, from a keeper
	regexp.MustCompile(`(checkpoint at step \d+ .*?): `),  // the errors of restores and saves name files
	regexp.MustCompile(`(failed to save step \d+): `),
	regexp.MustCompile(`(could not store its result): `),
	regexp.MustCompile(`(member \d+ on \S+): `), // the errors of downloads name files too
}

const (
	// quoteElision replaces the middle of a long reason that has a quotation, whose start may be lost with it.
	// Releases up to 0.5 used it in every long reason.
	quoteElision = "…"
	// minElisionOffset is the fewest bytes before an elision in a stored reason: 250, less a split character.
	// An earlier "…" is ordinary text.
	minElisionOffset = 247
)

// ElisionMark returns the three bytes that replace the middle of a long reason, so that WithoutQuotes still works.
func ElisionMark(reason string) string {
	if WithoutQuotes(reason) != reason {
		return quoteElision
	}
	return "..."
}

// WithoutQuotes returns a reason for readers who may not read logs. It removes the program's output and the messages
// of its errors. For example, "rank 0: exited with code 1 (its last line: KeyError)" loses the part in parentheses.
func WithoutQuotes(reason string) string { return string(beforeQuotes([]byte(reason))) }

// JSONWithoutQuotes applies WithoutQuotes to every string in a JSON document that does not escape "…".
func JSONWithoutQuotes(document []byte) []byte {
	filtered := make([]byte, 0, len(document))
	for {
		before, rest, found := bytes.Cut(document, []byte(`"`))
		filtered = append(filtered, before...)
		if !found {
			return filtered
		}
		end := jsonStringEnd(rest)
		filtered = append(filtered, '"')
		filtered = append(filtered, beforeQuotes(rest[:end])...)
		if end == len(rest) {
			return filtered
		}
		filtered = append(filtered, '"')
		document = rest[end+1:]
	}
}

// jsonStringEnd returns the index of the first quotation mark that is not escaped, or the length of text.
func jsonStringEnd(text []byte) int {
	for i := 0; i < len(text); i++ {
		switch text[i] {
		case '\\':
			i++
		case '"':
			return i
		}
	}
	return len(text)
}

func beforeQuotes(text []byte) []byte {
	if len(text) > minElisionOffset {
		if i := bytes.Index(text[minElisionOffset:], []byte(quoteElision)); i >= 0 {
			text = text[:minElisionOffset+i+len(quoteElision)]
		}
	}
	if !bytes.Contains(text, []byte(": ")) { // most strings of a document
		return text
	}
	end := len(text)
	for _, start := range quoteStarts {
		if match := start.FindSubmatchIndex(text); match != nil {
			end = min(end, match[3])
		}
	}
	return text[:end]
}
