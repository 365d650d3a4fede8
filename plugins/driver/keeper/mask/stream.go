package mask

// Stream masks output that arrives in pieces. It withholds only the last bytes, and only while they are the
// beginning of a secret. No timer releases them, because the rest of the secret may follow after any pause.
// It is not safe for concurrent use.
type Stream struct {
	secrets *Secrets
	// text is the end of the input, from the first position at which a secret may still begin.
	text []byte
	// doneBytes counts the bytes at the start of text that have been returned or masked.
	doneBytes int
	// marked is true if the last of the done bytes was masked, so that an overlapping secret needs no further Marker.
	marked bool
}

// NewStream returns a stream that has had no input.
func (s *Secrets) NewStream() *Stream { return &Stream{secrets: s} }

// Append processes the next piece of input, and appends to out the output that can no longer change.
func (s *Stream) Append(out, piece []byte) []byte {
	if s.secrets == nil {
		return append(out, piece...)
	}
	s.text = append(s.text, piece...)
	i := s.secrets.skip(s.text, 0)
	for ; i < len(s.text); i = s.secrets.skip(s.text, i+1) {
		length, incomplete := s.secrets.match(s.text[i:])
		out = s.mask(out, i, length)
		if incomplete {
			break
		}
	}
	out = s.release(out, i)
	s.text = append(s.text[:0], s.text[i:]...)
	s.doneBytes -= i
	return out
}

// Flush appends the withheld bytes to out. If further input completes a secret, the rest of it is masked.
func (s *Stream) Flush(out []byte) []byte {
	for i := range s.text { // the beginning of one secret may contain another
		length, _ := s.secrets.match(s.text[i:])
		out = s.mask(out, i, length)
	}
	return s.release(out, len(s.text))
}

// mask removes length bytes at start. It appends a Marker in their place, unless they overlap the previous masked
// bytes.
func (s *Stream) mask(out []byte, start, length int) []byte {
	if length == 0 || start+length <= s.doneBytes {
		return out
	}
	out = s.release(out, start)
	overlaps := s.marked && start < s.doneBytes
	if !overlaps {
		out = append(out, Marker...)
	}
	s.doneBytes = start + length
	s.marked = true
	return out
}

// release appends to out the unprocessed text before end.
func (s *Stream) release(out []byte, end int) []byte {
	if end <= s.doneBytes {
		return out
	}
	out = append(out, s.text[s.doneBytes:end]...)
	s.doneBytes = end
	s.marked = false
	return out
}
