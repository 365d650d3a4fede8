package service

import "testing"

func TestReport_QuotesTheProgramOnlyInTheLog(t *testing.T) {
	const event = "Gang a failed: rank 0: exited with code 1"
	const message = event + " (its last line: KeyError)"
	r := Report{Message: message, Done: true}
	r.redactOutput()
	if r.Message != event || string(r.Stderr) != "gangd  | "+message+"\n" {
		t.Errorf("the event is %q and the log is %q, want the program's last line only in the log", r.Message, r.Stderr)
	}
}
