// Package exit defines the exit codes of the gangd command.
package exit

// Exit codes.
const (
	OK          = 0
	Refused     = 1   // the request was refused, the gang failed, or something was unavailable
	Usage       = 2   // an invalid command line, or input that cannot be read
	Timeout     = 124 // as in timeout(1)
	Interrupted = 130
)
