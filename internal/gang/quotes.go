package gang

import (
	"bytes"
	"regexp"
)

// quoteStarts match the point at which a reason begins to quote a program's output or error. They cover the wording
// of every release. The text up to the end of the first group is kept. Everything after it is removed, because a
// quotation can contain anything, so its end cannot be found. Each pattern begins with a literal, which makes the
// search fast.
var quoteStarts = []*regexp.Regexp{
	regexp.MustCompile(`() \(its last line: `),
	regexp.MustCompile(`(); last output: `),
	regexp.MustCompile(`(?s)(rank \d+: .*?): `),           // keeps an error's class, which can be any text, and removes its message
	regexp.MustCompile(`(?s)(rank \d+ failed \(.*?\)): `), // the same error, as a keeper words it
	regexp.MustCompile(`(checkpoint at step \d+ .*?): `),  // errors of restores and saves contain file names
	regexp.MustCompile(`(failed to save step \d+): `),
	regexp.MustCompile(`(could not store its result): `),
	regexp.MustCompile(`(member \d+ on \S+): `), // errors of downloads contain file names too
}

const (
	// quoteElision replaces the middle of a long reason that has a quotation. The start of the quotation may have
	// been in that middle, so everything after the mark is treated as quoted. Releases up to 0.5 used this mark in
	// every long reason.
	quoteElision = "…"
	// minElisionOffset is the earliest byte offset of quoteElision in a stored reason. A shortened reason keeps its
	// first 250 bytes, or up to three fewer to avoid splitting a character. A "…" before this offset is ordinary
	// text.
	minElisionOffset = 247
)

// ElisionMark returns the three bytes with which to replace the middle of a long reason. The mark shows WithoutQuotes
// whether the rest of the shortened reason may be a quotation.
func ElisionMark(reason string) string {
	if WithoutQuotes(reason) != reason {
		return quoteElision
	}
	return "..."
}

// WithoutQuotes returns a reason for readers who may not read logs. It removes the program's output and the messages
// of its errors. For example, "rank 0: exited with code 1 (its last line: KeyError)" loses the part in parentheses.
func WithoutQuotes(reason string) string { return string(beforeQuotes([]byte(reason))) }

// JSONWithoutQuotes applies WithoutQuotes to every string in a JSON document. The document must not write "…" as an
// escape sequence.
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
	if !bytes.Contains(text, []byte(": ")) { // fast path for most strings of a document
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
