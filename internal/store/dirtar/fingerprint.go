package dirtar

import (
	"fmt"
	"hash/crc32"
	"io"
)

// A fingerprint covers this many evenly spaced samples, and so all of a file of up to 64 KiB.
const (
	fingerprintSamples     = 16
	fingerprintSampleBytes = 4 << 10
)

// Fingerprint returns a checksum of a regular file's size and of samples of its content. Its cost does not depend on
// the size. Files with different fingerprints differ.
func (e *Entry) Fingerprint() (uint32, error) {
	var last lastFolder
	defer last.close()
	f, err := e.open(&last)
	if err != nil {
		return 0, err
	}
	defer f.Close()
	sum := crc32.NewIEEE()
	fmt.Fprintln(sum, e.Bytes)
	stride := max(e.Bytes/fingerprintSamples, fingerprintSampleBytes)
	for offset := int64(0); offset < e.Bytes; offset += stride {
		if _, err := io.Copy(sum, io.NewSectionReader(f, offset, fingerprintSampleBytes)); err != nil {
			return 0, err
		}
	}
	return sum.Sum32(), nil
}
