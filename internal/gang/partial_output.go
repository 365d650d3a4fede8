package gang

import (
	"cmp"
	"fmt"
	"regexp"
	"slices"
	"strings"
	"time"
)

// partRule matches the objects in which releases 0.4 and 0.5 stored partial output.
var partRule = regexp.MustCompile(`^parts/[0-9]+/[0-9]+/[0-9a-f]{64}$`)

// IsPartOf reports whether the artifact is a piece of the gang's partial output, as releases 0.4 and 0.5 stored it.
func (a *Artifact) IsPartOf(id ID) bool {
	name, found := strings.CutPrefix(a.Key, ResultPrefix(id))
	return found && partRule.MatchString(name)
}

// PartialMember describes a member's output in an attempt that did not succeed. Key is empty if the member's node
// uploads the files. Otherwise it names a result that the member's keeper has stored.
type PartialMember struct {
	OutputPart
	Warning string `json:"warning,omitempty"`
	// Ended is when the node reported the files, in Unix milliseconds.
	Ended int64 `json:"ended,omitempty"`
}

// AddPartial records a member's partial output, unless it is already recorded. Copies of the record are not affected.
func (r *Record) AddPartial(p PartialMember) {
	i, found := slices.BinarySearchFunc(r.Partial, p, func(a, b PartialMember) int {
		return cmp.Or(cmp.Compare(b.Attempt, a.Attempt), cmp.Compare(a.Member, b.Member), cmp.Compare(a.Key, b.Key))
	})
	if found {
		return
	}
	r.Partial = slices.Concat(r.Partial[:i], []PartialMember{p}, r.Partial[i:])
	warnings := 0
	for i := range r.Partial {
		limitWarning(&r.Partial[i].Warning, &warnings)
	}
	if len(r.Partial) <= MaxOutputs {
		return
	}
	for i, p := range slices.Backward(r.Partial) {
		if p.Key == "" { // this entry can be dropped, because its manifest can be found in the blob store
			r.Partial = slices.Delete(r.Partial, i, i+1)
			return
		}
	}
	r.Partial = r.Partial[:MaxOutputs]
	r.Partial[0].Warning = fmt.Sprintf("only the newest %d results of members that succeeded are kept", MaxOutputs)
}

// PartialAttempts returns the attempts that are known to have partial output, the newest first.
func (r *Record) PartialAttempts() (attempts []int) {
	for _, p := range r.Partial {
		attempts = append(attempts, p.Attempt)
	}
	return slices.Compact(attempts)
}

// UploadRetryPeriod is how long a gang waits for a node that cannot upload. Scale-in waits equally long. The period
// covers an outage over a weekend.
const UploadRetryPeriod = 72 * time.Hour
