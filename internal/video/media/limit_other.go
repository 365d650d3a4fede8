//go:build !linux

package media

import (
	"errors"
	"fmt"
)

// limit fails, because a decoder must not read untrusted input without resource limits.
func limit(int) error {
	return fmt.Errorf("%w: decoding with ffmpeg needs Linux", errors.ErrUnsupported)
}
