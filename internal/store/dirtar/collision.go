package dirtar

import (
	"bytes"
	"context"
	"crypto/sha256"
	"fmt"
	"io"
	"os"
	"path"
	"strings"
)

const maxNameBytes = 255 // NAME_MAX

// firstUsableName returns the first of NAME, NAME+SUFFIX, NAME+SUFFIX.2 and so on that is usable.
func firstUsableName(name, suffix string, usable func(string) bool) string {
	dir, base := path.Split(name)
	for n, end := 2, suffix; !usable(name); n++ {
		name = dir + strings.ToValidUTF8(base[:min(len(base), maxNameBytes-len(end))], "") + end
		end = fmt.Sprintf("%s.%d", suffix, n)
	}
	return name
}

func sameContent(ctx context.Context, dirA *os.Root, a string, dirB *os.Root, b string) bool {
	infoA, errA := dirA.Lstat(a)
	infoB, errB := dirB.Lstat(b)
	switch {
	case errA != nil || errB != nil || infoA.Size() != infoB.Size():
		return false
	case os.SameFile(infoA, infoB):
		return true
	}
	sum := checksum(ctx, dirA, a)
	return sum != nil && bytes.Equal(sum, checksum(ctx, dirB, b))
}

// checksum identifies the content of a file or link; it is nil if that cannot be read.
func checksum(ctx context.Context, dir *os.Root, name string) []byte {
	if target, err := dir.Readlink(name); err == nil {
		return []byte("link to " + target)
	}
	f, err := dir.Open(name)
	if err != nil {
		return nil
	}
	defer f.Close()
	sum := sha256.New()
	if _, err := io.Copy(&writer{ctx: ctx, to: sum}, f); err != nil {
		return nil
	}
	return sum.Sum(nil)
}
