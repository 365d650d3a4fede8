//go:build !linux

package media

import (
	"errors"
	"fmt"
	"os/exec"
)

// runLimited fails, because a decoder must not read untrusted input without resource limits.
func runLimited(*exec.Cmd) error {
	return fmt.Errorf("%w: decoding with ffmpeg needs Linux", errors.ErrUnsupported)
}
