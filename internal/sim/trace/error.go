package trace

import "fmt"

// Error is a fault of a trace, with its place.
type Error struct {
	File string
	Line int
	// Column is the number of the character at which the fault begins, from 1; 0
	// where it is one of the whole line.
	Column int
	// Field is the name of the column that is at fault, if it is one, and Text what
	// it holds.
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
	return fmt.Sprintf("%s:%d:%d: %s = %q: %s", e.File, e.Line, e.Column, e.Field, shown(e.Text), e.Problem)
}

// shown keeps a message readable.
func shown(text string) string {
	const most = 80
	if len(text) > most {
		return text[:most] + ".."
	}
	return text
}
