package trace

import "fmt"

// Error is an error in a trace file, with its position.
type Error struct {
	File string
	Line int
	// Column is the character position at which the error begins, from 1. It is 0 if the error concerns the whole line.
	Column int
	// Field is the name of the invalid column, if there is one, and Text is its content.
	Field, Text string
	Problem     string
}

func (e *Error) Error() string {
	switch {
	case e.Column == 0:
		return fmt.Sprintf("%s:%d: %s", e.File, e.Line, e.Problem)
	case e.Field == "":
		return fmt.Sprintf("%s:%d:%d: %s", e.File, e.Line, e.Column, e.Problem)
	}
	return fmt.Sprintf("%s:%d:%d: %s = %q: %s", e.File, e.Line, e.Column, e.Field, truncate(e.Text), e.Problem)
}

// truncate shortens text for a message.
func truncate(text string) string {
	const limit = 80
	if len(text) > limit {
		return text[:limit] + ".."
	}
	return text
}
