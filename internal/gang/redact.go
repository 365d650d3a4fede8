package gang

import "slices"

// RedactMessages replaces the messages in which a runner may have quoted its parameters. Copies of
// the record are not affected.
func (r *Record) RedactMessages() {
	redact := func(message *string) {
		if *message != "" {
			*message = "removed when the video was deleted"
		}
	}
	r.Redacted = true
	redact(&r.Why)
	redact(&r.CheckpointError)
	redact(&r.CheckpointWarning)
	redact(&r.OutputWarning)
	r.Notices = nil
	r.Attempts = slices.Clone(r.Attempts)
	for i := range r.Attempts {
		redact(&r.Attempts[i].Why)
	}
}
