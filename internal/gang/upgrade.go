package gang

import (
	"regexp"
	"strings"
)

// Upgrade converts a stored record of any release to the current form. DecodeRecord and the archive call it, so that
// no other code has to handle an old form. It leaves a current record unchanged.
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

// UpgradeRetention removes the one-day limit that releases up to 0.5 put on the checkpoints of a gang that did not
// set retain. Archived gangs do not need this, because a gang with that limit was never archived.
func (r *Record) UpgradeRetention(spec *Spec) {
	if _, limited := spec.CheckpointRetention(); !limited {
		r.RetainedUntil = 0
	}
}

// upgrade converts a stored lane to the current form. Its reason needs the same treatment as a gang's, because it can
// become part of one.
func (l *Lane) upgrade() {
	l.Why = withoutGangIDs(l.Why)
}

// gangInReason matches the stop reasons in which release 0.1 named another gang. The ID may have
// been cut short by the size limit of a reason.
var gangInReason = regexp.MustCompile(`(to make room for|are wanted for|runs attempt \d+ of) gang [a-z0-9-]+`)

// withoutGangIDs removes the IDs of other gangs from a stop reason, because those gangs may belong to another tenant.
// The preempting gang remains in Attempt.For, which the API shows only to callers who may see that gang.
func withoutGangIDs(why string) string {
	if !strings.Contains(why, " gang ") { // fast path, because a failover decodes many records
		return why
	}
	return gangInReason.ReplaceAllString(why, "$1 another gang")
}
