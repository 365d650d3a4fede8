package ganginfo

import "github.com/gangd/gangd/internal/gang"

// OutputListing lists the stored files of one or more attempts of a gang.
type OutputListing struct {
	// Attempt is the newest attempt in the listing, or 0 if the listing is empty.
	Attempt int
	// Attempts lists every attempt that has files, newest first, even those outside this listing.
	Attempts []int
	// Parts make up the output when they are unpacked in this order.
	Parts    []gang.OutputPart
	Warnings []string
	// Incomplete is true if regular files are missing.
	Incomplete bool
	// OmittedLinks holds paths of links that were not stored, because their targets are not in the output.
	OmittedLinks []string
	// UploadingUntil is the latest deadline of the uploads in progress, in Unix milliseconds, or 0.
	UploadingUntil int64
}
