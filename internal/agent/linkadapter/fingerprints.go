package linkadapter

import (
	"github.com/gangd/gangd/internal/gang"
	"github.com/gangd/gangd/internal/node/link/linkpb"
)

// fingerprints converts a keeper's list of files, and limits its length.
func fingerprints(files []*linkpb.FileFingerprint) (converted []gang.FileFingerprint) {
	for _, f := range files[:min(len(files), gang.MaxFingerprints)] {
		converted = append(converted, gang.FileFingerprint{Name: f.GetName(), Fingerprint: f.GetFingerprint()})
	}
	return converted
}
