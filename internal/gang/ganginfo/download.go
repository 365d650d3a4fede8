package ganginfo

import (
	"path"
	"slices"
	"strconv"

	"github.com/gangd/gangd/gangd/client"
	"github.com/gangd/gangd/internal/gang"
)

// Download selects the output of a gang. It decides which files "gangd download" and the console deliver.
type Download struct {
	Gang *client.Gang
	// Attempt selects the files of one attempt, or of all if it is 0.
	Attempt int
}

// Succeeded reports whether the output is a result, as opposed to partial output.
func (d Download) Succeeded() bool {
	return d.Gang.State == client.Succeeded && (d.Attempt == 0 || d.Attempt == d.Gang.Attempt)
}

// SingleFile returns the file that a runner has named as the whole result, or nil if the output is a directory.
func (d Download) SingleFile() *client.Artifact {
	if !d.Succeeded() || len(d.Gang.Outputs) > 0 {
		return nil
	}
	return d.Gang.Artifact
}

// Parts returns the parts of the output's listing that make up its directory, or nil if there is no output.
func (d Download) Parts(listing client.OutputListing) []gang.OutputPart {
	// The checkpoint directory of an earlier attempt does not count as a result on its own.
	isResult := func(p client.OutputPart) bool { return !d.Succeeded() || !p.Checkpoint || p.Attempt == d.Gang.Attempt }
	if !slices.ContainsFunc(listing.Parts, isResult) {
		return nil
	}
	parts := make([]gang.OutputPart, len(listing.Parts))
	for i, p := range listing.Parts {
		parts[i] = gang.OutputPart(p)
	}
	return parts
}

// ElementName returns the name of an element's output within the download of its array.
func (d Download) ElementName() string {
	return d.Name(strconv.Itoa(d.Gang.Array.Index))
}

// PartialSuffix ends the name of a download that is not a whole result.
const PartialSuffix = ".partial"

// Name appends to base the extension of a single file, or PartialSuffix for partial output.
func (d Download) Name(base string) string {
	if file := d.SingleFile(); file != nil {
		return base + path.Ext(file.Key)
	}
	if !d.Succeeded() {
		return base + PartialSuffix
	}
	return base
}
