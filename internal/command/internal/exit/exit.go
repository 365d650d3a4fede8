// Package exit defines the exit codes of the gangd command.
package exit

// These are the exit codes that all commands share.
const (
	OK          = 0
	Refused     = 1   // the request was refused, the gang failed, or something was unavailable
	Usage       = 2   // an invalid command line, or input that cannot be read
	Timeout     = 124 // the code that timeout(1) uses
	Interrupted = 130
)
