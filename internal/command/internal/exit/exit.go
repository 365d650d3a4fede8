// Package exit defines the exit codes of the gangd command.
package exit

// Exit codes.
const (
	OK          = 0
	Refused     = 1   // refused, failed, or not to be had
	Usage       = 2   // a wrong command line, or input that cannot be read
	Timeout     = 124 // as in timeout(1)
	Interrupted = 130
)
