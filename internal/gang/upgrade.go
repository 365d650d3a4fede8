package gang

import (
	"regexp"
	"strings"
)

// Upgrade converts a stored record of any release to today's form. DecodeRecord and the archive call
// it, so that no other code meets an old form. It leaves a current record unchanged.
func (r *Record) Upgrade() {
	r.Why = withoutGangIDs(r.Why)
	for i := range r.Attempts {
		r.Attempts[i].Why = withoutGangIDs(r.Attempts[i].Why)
	}
	// Releases up to 0.3 did not count the members that an attempt omits. The placement still
	// has those of the last attempt.
	if a := r.EndedAttempt(); a != nil && len(a.Members) == MaxAttemptMembers {
		a.OmittedMembers = max(a.OmittedMembers, len(r.Members)-MaxAttemptMembers)
	}
}

// UpgradeRetention removes the limit of a day that releases up to 0.5 put on the checkpoints of a gang
// without a retain. Such a gang is never in the archive.
func (r *Record) UpgradeRetention(spec *Spec) {
	if _, limited := spec.CheckpointRetention(); !limited {
		r.RetainedUntil = 0
	}
}

// upgrade converts a stored lane, whose reason can become part of its gang's.
func (l *Lane) upgrade() {
	l.Why = withoutGangIDs(l.Why)
}

// gangInReason matches the stop reasons in which release 0.1 named another gang. The ID may have
// been cut short by the size limit of a reason.
var gangInReason = regexp.MustCompile(`(to make room for|are wanted for|runs attempt \d+ of) gang [a-z0-9-]+`)

// withoutGangIDs removes other gangs from a stop reason, because they may be another tenant's.
// A preemptor is also in Attempt.For, which the API shows only to those who may see it.
func withoutGangIDs(why string) string {
	if !strings.Contains(why, " gang ") { // a failover decodes many records
		return why
	}
	return gangInReason.ReplaceAllString(why, "$1 another gang")
}
