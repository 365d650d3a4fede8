package gang

import (
	"regexp"
	"time"
)

// TerminationMargin is how long a spot machine may outlive the deadline of its notice.
const TerminationMargin = time.Minute

var temporaryNotice = regexp.MustCompile(`will hibernate|event (Freeze|Reboot|Redeploy)`)

// IsTermination reports whether the reason of a spot notice means that the machine will not resume.
func IsTermination(reason string) bool { return !temporaryNotice.MatchString(reason) }
