package ganginfo

import "github.com/gangd/gangd/internal/gang"

// OutputListing is the stored files of one attempt of a gang, or of several.
type OutputListing struct {
	// Attempt is the newest attempt in the listing, or 0 if the listing is empty.
	Attempt int
	// Attempts lists every attempt that has files, newest first, even those outside this listing.
	Attempts []int
	// Parts are merged in their order.
	Parts    []gang.OutputPart
	Warnings []string
	// Incomplete is true if regular files are missing.
	Incomplete bool
	// UploadingUntil is the latest deadline of the uploads in progress, in Unix milliseconds, or 0.
	UploadingUntil int64
}
