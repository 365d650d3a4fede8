package gang

import "regexp"

// quoteStarts match where a reason begins to quote a program, in the words of every release. The first group is kept.
// A quotation can contain anything, so all that follows it is removed too. Each pattern begins with a
// literal, which makes the search fast.
var quoteStarts = []string{
	`() \(its last line: `,
	`(); last output: `,
	`(rank \d+: [^:("\\]+): `,           // an error's class and message
	`(rank \d+ failed \([^:("\\]+\)): `, // the same, from a keeper
	`(…)`,                               // the elided middle of a long reason may have held one of the others
}

var (
	textQuotes = compileQuotes(`(?s:.*)`)
	jsonQuotes = compileQuotes(`(?:[^"\\]|\\.)*`)
)

func compileQuotes(rest string) []*regexp.Regexp {
	var quotes []*regexp.Regexp
	for _, start := range quoteStarts {
		quotes = append(quotes, regexp.MustCompile(start+rest))
	}
	return quotes
}

// WithoutQuotes returns a reason for readers who may not read logs. It removes the program's lines and the
// messages of its errors: of "rank 0: exited with code 1 (its last line: KeyError)", the parenthesis.
func WithoutQuotes(reason string) string {
	return string(removeQuotes(textQuotes, []byte(reason)))
}

// JSONWithoutQuotes applies WithoutQuotes to every string in a JSON document that does not escape "…".
func JSONWithoutQuotes(document []byte) []byte { return removeQuotes(jsonQuotes, document) }

func removeQuotes(quotes []*regexp.Regexp, text []byte) []byte {
	for _, quote := range quotes {
		text = quote.ReplaceAll(text, []byte("$1"))
	}
	return text
}
