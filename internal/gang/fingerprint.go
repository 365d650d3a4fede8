package gang

// MaxFingerprints limits the files of a member that are compared with those of other members.
const MaxFingerprints = 32

// FileFingerprint describes a file of a member's output. Files with different fingerprints differ.
type FileFingerprint struct {
	Name        string
	Fingerprint uint32
}
