package gang

import (
	"cmp"
	"fmt"
	"slices"
)

const (
	// DirectoryType is the content type of an artifact that is a directory, stored as a tar archive.
	DirectoryType = "application/x-tar; content=directory"
	// MaxOutputs limits the members that leave an output directory, since the record lists them.
	MaxOutputs = 256
	// MaxOutputWarnings is how many members have their whole warning in the record.
	MaxOutputWarnings = 4
)

// Output is the output directory of one member.
type Output struct {
	Member int    `json:"member"`
	SHA256 string `json:"sha256"`
	Bytes  int64  `json:"bytes"`
	// Warning says what was not stored.
	Warning string `json:"warning,omitempty"`
}

// Artifact returns the object that holds the output.
func (o Output) Artifact(of ID) *Artifact {
	return &Artifact{Key: ResultPrefix(of) + o.SHA256 + ".tar", SHA256: o.SHA256, Bytes: o.Bytes, ContentType: DirectoryType}
}

// AddOutput records a member's output directory. That of the lowest member is also
// the gang's artifact. Copies of the record keep their old slice.
func (r *Record) AddOutput(o Output) {
	i, known := slices.BinarySearchFunc(r.Outputs, o, func(a, b Output) int { return cmp.Compare(a.Member, b.Member) })
	if known {
		return
	}
	r.Outputs = slices.Concat(r.Outputs[:i], []Output{o}, r.Outputs[i:])
	warnings := 0
	for i := range r.Outputs {
		limitWarning(&r.Outputs[i].Warning, &warnings)
	}
	if len(r.Outputs) > MaxOutputs {
		r.Outputs = r.Outputs[:MaxOutputs]
		r.Outputs[MaxOutputs-1].Warning = fmt.Sprintf("skipped the output of all later members, because at most %d can have any", MaxOutputs)
	}
	r.Artifact = r.Outputs[0].Artifact(r.ID)
}

// limitWarning counts a warning, and shortens those after the first few.
func limitWarning(warning *string, count *int) {
	if *warning != "" {
		if *count++; *count > MaxOutputWarnings {
			*warning = "skipped entries (see its log)"
		}
	}
}
