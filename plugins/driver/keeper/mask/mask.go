// Package mask redacts the values of secrets in text, and in output that arrives in pieces.
//
// Every byte that belongs to an occurrence of a secret is removed. Each occurrence, or each series of occurrences
// that overlap, leaves one Marker. The result does not depend on how the text is divided, or on timing.
package mask

import (
	"bytes"
	"encoding/binary"
	"slices"
)

// Marker replaces a secret.
const Marker = "***"

// MinBytes is the length of the shortest text that is masked. A shorter value, such as "1", can be guessed
// from its markers, and masking it would make a log unreadable.
const MinBytes = 4

const (
	// filterBits is the base 2 logarithm of the size of Secrets.filter.
	filterBits = 15
	// maxStride limits how many hashes each text adds to the filter, so that the filter stays sparse.
	maxStride = 16
)

// Secrets is an immutable set of texts to mask. A nil set masks nothing.
type Secrets struct {
	// byHead indexes the texts by their first MinBytes bytes.
	byHead map[uint32][][]byte
	// filter has the hashes of the MinBytes bytes at each of the first stride offsets of each text. As in the
	// Wu-Manber algorithm, one miss therefore rules out stride positions of the input.
	filter [1 << filterBits]bool
	stride int
	// shortPrefixes holds the texts' prefixes that are shorter than MinBytes.
	shortPrefixes map[string]bool
}

// New returns the set of the values, in each form in which programs commonly print them. It returns
// nil if no value is long enough.
func New(values ...string) *Secrets {
	var texts []string
	for _, value := range values {
		texts = append(texts, forms(value)...)
	}
	texts = slices.DeleteFunc(texts, func(text string) bool { return len(text) < MinBytes })
	if len(texts) == 0 {
		return nil
	}
	slices.Sort(texts)

	s := &Secrets{byHead: make(map[uint32][][]byte), shortPrefixes: make(map[string]bool), stride: maxStride}
	for _, text := range texts {
		s.stride = min(s.stride, len(text)-MinBytes+1)
	}
	for _, text := range slices.Compact(texts) {
		s.add([]byte(text))
	}
	return s
}

func (s *Secrets) add(text []byte) {
	head := headOf(text)
	s.byHead[head] = append(s.byHead[head], text)
	for offset := range s.stride {
		s.filter[hash(headOf(text[offset:]))] = true
	}
	for n := 1; n < MinBytes; n++ {
		s.shortPrefixes[string(text[:n])] = true
	}
}

func headOf(text []byte) uint32 { return binary.LittleEndian.Uint32(text) }

// hash is Knuth's multiplicative hash.
func hash(head uint32) uint32 { return head * 2654435761 >> (32 - filterBits) }

// Text masks a complete text.
func (s *Secrets) Text(text string) string {
	stream := s.NewStream()
	return string(stream.Flush(stream.Append(nil, []byte(text))))
}

// Error returns err with its text masked. errors.Is and errors.As still match the original error.
func (s *Secrets) Error(err error) error {
	if s == nil || err == nil {
		return err
	}
	return &maskedError{text: s.Text(err.Error()), cause: err}
}

type maskedError struct {
	text  string
	cause error
}

func (e *maskedError) Error() string { return e.text }
func (e *maskedError) Unwrap() error { return e.cause }

// skip returns the first position from i on at which a secret may begin, or len(text).
func (s *Secrets) skip(text []byte, i int) int {
	last := s.stride - 1
	for i+last+MinBytes <= len(text) && !s.filter[hash(headOf(text[i+last:]))] {
		i += s.stride
	}
	return i
}

// match returns the length of the longest secret with which text begins, or 0. It also reports whether
// text is the incomplete beginning of one.
func (s *Secrets) match(text []byte) (length int, incomplete bool) {
	if len(text) < MinBytes {
		return 0, s.shortPrefixes[string(text)]
	}
	for _, secret := range s.byHead[headOf(text)] {
		if bytes.HasPrefix(text, secret) {
			length = max(length, len(secret))
		} else if bytes.HasPrefix(secret, text) {
			incomplete = true
		}
	}
	return length, incomplete
}
