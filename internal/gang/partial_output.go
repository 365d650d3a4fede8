package gang

import (
	"cmp"
	"fmt"
	"regexp"
	"slices"
	"strings"
	"time"
)

// OutputPart is one object of a partial output: a tar archive, or a single file.
type OutputPart struct {
	Member int    `json:"member"`
	Key    string `json:"key,omitempty"`
	SHA256 string `json:"sha256,omitempty"`
	Bytes  int64  `json:"bytes,omitempty"`
	// File is the path of a single file in the output. It is empty for an archive.
	File       string `json:"file,omitempty"`
	Executable bool   `json:"executable,omitempty"`
}

// PartialPrefix is the folder of a member's partial output. Its objects are named ATTEMPT/SHA256.
func PartialPrefix(id ID, member int) string {
	return fmt.Sprintf("%sparts/%d/", ResultPrefix(id), member)
}

var partRule = regexp.MustCompile(`^parts/[0-9]+/[0-9]+/[0-9a-f]{64}$`)

// IsPartOf reports whether it is an object below a PartialPrefix of the gang.
func (a *Artifact) IsPartOf(id ID) bool {
	name, of := strings.CutPrefix(a.Key, ResultPrefix(id))
	return of && partRule.MatchString(name)
}

// PartialMember is what the leader knows of a member's output in an attempt that did not succeed.
// If the member itself succeeded, that is its result. Otherwise Key is empty, and its node uploads
// the files with a manifest.
type PartialMember struct {
	Attempt int `json:"attempt"`
	OutputPart
	Warning string `json:"warning,omitempty"`
	// Ended is when the node reported the files, in Unix milliseconds.
	Ended int64 `json:"ended,omitempty"`
}

// PartialOutput is what the members wrote in one attempt that did not succeed.
type PartialOutput struct {
	Attempt  int
	Attempts []int // all that have any
	Parts    []OutputPart
	Warnings []string
	// UploadingUntil is the latest deadline of the uploads in progress, in Unix milliseconds, or 0.
	UploadingUntil int64
}

// AddPartial records a member's partial output, once. Copies of the record keep their old slice.
func (r *Record) AddPartial(p PartialMember) {
	i, known := slices.BinarySearchFunc(r.Partial, p, func(a, b PartialMember) int {
		return cmp.Or(cmp.Compare(b.Attempt, a.Attempt), cmp.Compare(a.Member, b.Member), cmp.Compare(a.Key, b.Key))
	})
	if known {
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
		if p.Key == "" { // its manifest is found without the record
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

// UploadRetryPeriod is how long a node retries a failed upload of partial output or a log. It covers an outage over a weekend.
const UploadRetryPeriod = 72 * time.Hour
