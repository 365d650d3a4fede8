package moderation

import (
	"bytes"
	"errors"
	"fmt"
	"image"
	"math/bits"
	"regexp"
	"strconv"

	"github.com/gangd/gangd/internal/textfile"
	"github.com/gangd/gangd/internal/video/media"
)

// Fingerprint is a perceptual hash of an image. Scaling or re-encoding the image changes few of its bits.
type Fingerprint uint64

func (f Fingerprint) String() string { return fmt.Sprintf("%016x", uint64(f)) }

// MarshalText encodes the fingerprint as in an image list.
func (f Fingerprint) MarshalText() ([]byte, error) { return []byte(f.String()), nil }

// UnmarshalText reads what MarshalText wrote.
func (f *Fingerprint) UnmarshalText(text []byte) error {
	n, err := strconv.ParseUint(string(text), 16, 64)
	if err != nil || len(text) != 16 {
		return fmt.Errorf("invalid image fingerprint %q: want 16 hex digits", text)
	}
	*f = Fingerprint(n)
	return nil
}

// Known is an entry in the list of blocked images.
type Known struct {
	Fingerprint Fingerprint `json:"fingerprint"`
	Category    string      `json:"category"`
}

// String returns the entry as a line of an image list.
func (k Known) String() string { return k.Fingerprint.String() + " " + k.Category }

// Limits of a list of images.
const (
	maxKnownImages = 100_000
	maxListBytes   = 8 << 20
	// maxErrors limits the errors that are reported for an image list or a policy.
	maxErrors = 20
)

var categoryPattern = regexp.MustCompile(`^[a-z0-9][a-z0-9_/-]{0,39}$`)

// ParseImages parses an image list. Each line has a fingerprint and a category, and # starts a comment.
func ParseImages(name string, src []byte) ([]Known, error) {
	if len(src) > maxListBytes {
		return nil, fmt.Errorf("read image list %s: the file has %d bytes; the limit is %d", name, len(src), maxListBytes)
	}
	src = textfile.Normalize(src)
	if bytes.IndexByte(src, 0) >= 0 {
		return nil, fmt.Errorf("read image list %s: the file is not UTF-8 text; save it as UTF-8", name)
	}
	var out []Known
	var errs []error
	line := 0
	for text := range bytes.Lines(src) {
		line++
		text, _, _ = bytes.Cut(text, []byte("#"))
		fields := bytes.Fields(text)
		if len(fields) == 0 {
			continue
		}
		k, err := parseKnown(fields)
		if err == nil && len(out) == maxKnownImages {
			err = fmt.Errorf("there are more than %d images", maxKnownImages)
		}
		if err != nil {
			errs = append(errs, fmt.Errorf("%s:%d: %w", name, line, err))
			if len(errs) == maxErrors {
				break
			}
		}
		out = append(out, k)
	}
	if len(errs) > 0 {
		return nil, fmt.Errorf("read a list of images: %w", errors.Join(errs...))
	}
	return out, nil
}

func parseKnown(fields [][]byte) (Known, error) {
	if len(fields) != 2 {
		return Known{}, fmt.Errorf("found %d fields: want a fingerprint and a category, such as 9f172786e71f1e00 violence", len(fields))
	}
	k := Known{Category: string(fields[1])}
	if !categoryPattern.Match(fields[1]) {
		return k, categoryError(k.Category)
	}
	return k, k.Fingerprint.UnmarshalText(fields[0])
}

func categoryError(category string) error {
	return fmt.Errorf("%q is not a valid category: use up to 40 of a-z, 0-9, '-', '_' and '/'", category)
}

// Match is an image that resembles a blocked one.
type Match struct {
	Known
	// Distance is the number of bits, out of 64, in which their fingerprints differ.
	Distance int `json:"distance"`
	// Frame is the image's index among the samples of a video.
	Frame int `json:"frame"`
}

// fingerprints holds the fingerprint of an image, followed by those of its rotations and reflections. It is empty for
// a blank image.
type fingerprints []uint64

func fingerprintsOf(img image.Image) fingerprints { return media.Fingerprints(img) }

// match returns the nearest blocked image, if its distance is at most maxDistance.
func (fs fingerprints) match(known []Known, maxDistance int) (best Match, found bool) {
	for _, k := range known {
		for _, f := range fs {
			if d := bits.OnesCount64(uint64(k.Fingerprint) ^ f); d <= maxDistance {
				best = Match{Known: k, Distance: d}
				found = true
				maxDistance = d - 1
			}
		}
	}
	return best, found
}
