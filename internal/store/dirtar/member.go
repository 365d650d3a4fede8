package dirtar

import (
	"fmt"
	"io"
	"os"
)

// UnpackMember merges the output directory of a gang's member into dir while fetch streams its archive.
func UnpackMember(dir *os.Root, member int, fetch func(io.Writer) error) error {
	r, w := io.Pipe()
	defer r.Close()
	go func() { w.CloseWithError(fetch(w)) }()
	if err := Unpack(r, dir, fmt.Sprintf(".member-%d", member)); err != nil {
		return err
	}
	_, err := io.Copy(io.Discard, r) // a checksum error follows the last byte
	return err
}
