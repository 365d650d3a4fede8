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
	// MaxOutputs limits the number of members whose output the record lists.
	MaxOutputs = 256
	// MaxOutputWarnings is the number of members whose warnings are stored in full. Further warnings are shortened.
	MaxOutputWarnings = 4
)

// Output is the output directory of one member.
type Output struct {
	Member int    `json:"member"`
	SHA256 string `json:"sha256"`
	Bytes  int64  `json:"bytes"`
	// Pieces is true if the archive is stored in pieces.
	Pieces bool `json:"pieces,omitempty"`
	// Warning says which entries were not stored. Incomplete is true if one of them is a regular file.
	Warning    string `json:"warning,omitempty"`
	Incomplete bool   `json:"incomplete,omitempty"`
}

// OutputOf returns the Output for a member's stored archive.
func OutputOf(member int, a Artifact) Output {
	return Output{Member: member, SHA256: a.SHA256, Bytes: a.Bytes, Pieces: path.Ext(a.Key) == PiecesExtension}
}

// Artifact returns the object that holds the output.
func (o Output) Artifact(id ID) *Artifact {
	extension := ".tar"
	if o.Pieces {
		extension = PiecesExtension
	}
	return &Artifact{Key: ResultPrefix(id) + o.SHA256 + extension, SHA256: o.SHA256, Bytes: o.Bytes, ContentType: DirectoryType}
}

// Part returns the output as a part of an OutputListing.
func (o Output) Part(id ID) OutputPart {
	return OutputPart{Member: o.Member, Key: o.Artifact(id).Key, SHA256: o.SHA256, Bytes: o.Bytes}
}

// SucceededIn reports whether the gang has succeeded, and this attempt was the successful one.
func (r *Record) SucceededIn(attempt int) bool { return r.State == Succeeded && r.Attempt == attempt }

// InOutput reports whether the files of an attempt are part of the gang's output. The files of the current attempt
// always are. The files of an earlier attempt are too, with two exceptions:
//
//   - The attempt computed wrong results.
//   - The gang has succeeded and MoreOutput is not set. That is the case with a runner, which names its results itself.
func (r *Record) InOutput(attempt int) bool {
	wrong := func(a Attempt) bool { return a.N == attempt && a.WrongFrom > 0 }
	if attempt == r.Attempt {
		return true
	}
	return (r.State != Succeeded || r.MoreOutput) && !slices.ContainsFunc(r.Attempts, wrong)
}

// AddOutput records a member's output directory. The output of the lowest member also becomes the gang's Artifact. It
// reports whether it dropped the output of the highest member to stay within MaxOutputs. Copies of the record are not
// affected.
func (r *Record) AddOutput(o Output) (dropped bool) {
	i, found := slices.BinarySearchFunc(r.Outputs, o, func(a, b Output) int { return cmp.Compare(a.Member, b.Member) })
	if found {
		return false
	}
	r.Outputs = slices.Concat(r.Outputs[:i], []Output{o}, r.Outputs[i:])
	warnings := 0
	for i := range r.Outputs {
		limitWarning(&r.Outputs[i].Warning, &warnings)
	}
	dropped = len(r.Outputs) > MaxOutputs
	if dropped {
		r.Outputs = r.Outputs[:MaxOutputs]
	}
	r.Artifact = r.Outputs[0].Artifact(r.ID)
	return dropped
}

// AddKeeperOutput records an archive that a keeper has stored. Only the record lists such an archive, so unlike
// AddOutput it marks the output as incomplete if a member is dropped.
func (r *Record) AddKeeperOutput(o Output) {
	if r.AddOutput(o) {
		last := &r.Outputs[MaxOutputs-1]
		last.Warning = fmt.Sprintf("the output of later members is missing, because only %d can store a result", MaxOutputs)
		last.Incomplete = true
	}
}

// limitWarning increments count if there is a warning. Beyond MaxOutputWarnings, it replaces the warning with a short text.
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

// IsOutputOf reports whether an object may be a part of a gang's output.
func (a *Artifact) IsOutputOf(id ID) bool {
	return a.IsResultOf(id) || a.IsPartOf(id) || a.IsFinalContentOf(id)
}
