package gang

import (
	"cmp"
	"fmt"
	"path"
	"slices"
)

const (
	// DirectoryType is the content type of an artifact that is a directory, stored as a tar archive.
	DirectoryType = "application/x-tar; content=directory"
	// PiecesExtension ends the key of such an archive if it is stored in pieces. See package pieces.
	PiecesExtension = ".pieces"
	// CheckpointFolder is where a download puts the checkpoint directory, beside the output.
	CheckpointFolder = "checkpoint"
	// MaxOutputs limits the members whose output the record lists.
	MaxOutputs = 256
	// MaxOutputWarnings is how many members have their whole warning in the record.
	MaxOutputWarnings = 4
)

// Output is the output directory of one member.
type Output struct {
	Member int    `json:"member"`
	SHA256 string `json:"sha256"`
	Bytes  int64  `json:"bytes"`
	// Pieces is true if the archive is stored in pieces.
	Pieces bool `json:"pieces,omitempty"`
	// Warning says what was not stored. Incomplete is true if that includes a regular file.
	Warning    string `json:"warning,omitempty"`
	Incomplete bool   `json:"incomplete,omitempty"`
}

// OutputOf describes a member's archive.
func OutputOf(member int, a Artifact) Output {
	return Output{Member: member, SHA256: a.SHA256, Bytes: a.Bytes, Pieces: path.Ext(a.Key) == PiecesExtension}
}

// Artifact returns the object that holds the output.
func (o Output) Artifact(found ID) *Artifact {
	extension := ".tar"
	if o.Pieces {
		extension = PiecesExtension
	}
	return &Artifact{Key: ResultPrefix(found) + o.SHA256 + extension, SHA256: o.SHA256, Bytes: o.Bytes, ContentType: DirectoryType}
}

// Part returns the output as a part of an OutputListing.
func (o Output) Part(found ID) OutputPart {
	return OutputPart{Member: o.Member, Key: o.Artifact(found).Key, SHA256: o.SHA256, Bytes: o.Bytes}
}

// SucceededIn reports whether the gang has succeeded with an attempt.
func (r *Record) SucceededIn(attempt int) bool { return r.State == Succeeded && r.Attempt == attempt }

// InOutput reports whether the files of an attempt are part of the gang's output. The current attempt's always are.
// An earlier attempt's are not if it computed wrong results, or if the gang has succeeded without MoreOutput, as a
// runner does, which names its own results.
func (r *Record) InOutput(attempt int) bool {
	wrong := func(a Attempt) bool { return a.N == attempt && a.WrongFrom > 0 }
	if attempt == r.Attempt {
		return true
	}
	return (r.State != Succeeded || r.MoreOutput) && !slices.ContainsFunc(r.Attempts, wrong)
}

// AddOutput records a member's output directory. The lowest member's is also the gang's artifact. It reports whether
// the highest member was dropped to stay within MaxOutputs. Copies of the record keep their old slice.
func (r *Record) AddOutput(o Output) (displaced bool) {
	i, known := slices.BinarySearchFunc(r.Outputs, o, func(a, b Output) int { return cmp.Compare(a.Member, b.Member) })
	if known {
		return false
	}
	r.Outputs = slices.Concat(r.Outputs[:i], []Output{o}, r.Outputs[i:])
	warnings := 0
	for i := range r.Outputs {
		limitWarning(&r.Outputs[i].Warning, &warnings)
	}
	displaced = len(r.Outputs) > MaxOutputs
	if displaced {
		r.Outputs = r.Outputs[:MaxOutputs]
	}
	r.Artifact = r.Outputs[0].Artifact(r.ID)
	return displaced
}

// AddKeeperOutput is AddOutput for an archive that a keeper has stored, which only the record lists.
func (r *Record) AddKeeperOutput(o Output) {
	if r.AddOutput(o) {
		last := &r.Outputs[MaxOutputs-1]
		last.Warning = fmt.Sprintf("the output of later members is missing, because only %d can store a result", MaxOutputs)
		last.Incomplete = true
	}
}

// limitWarning counts a warning, and shortens those after the first few.
func limitWarning(warning *string, count *int) {
	if *warning != "" {
		*count++
		if *count > MaxOutputWarnings {
			*warning = "skipped entries"
		}
	}
}

// UnsavedHint is shown for a gang without a checkpoint. It says where the program's last save may be.
const UnsavedHint = "a save that was not known to be whole is in its partial output"
