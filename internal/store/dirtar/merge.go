package dirtar

import (
	"cmp"
	"fmt"
	"io"
	"os"
	"slices"

	"github.com/gangd/gangd/internal/gang"
)

// Merge unpacks the parts of a gang's output into dir, in order. The first version of a file gets the plain name, and
// each different version gets the suffix of its part.
func Merge(dir *os.Root, parts []gang.OutputPart, fetch func(gang.OutputPart, io.Writer) error) error {
	type place struct {
		member int
		folder string
	}
	versions := make(map[place]map[string][]string)
	for len(parts) > 0 {
		first := parts[0]
		n := slices.IndexFunc(parts, func(p gang.OutputPart) bool {
			return p.Member != first.Member || p.Suffix != first.Suffix || p.Folder != first.Folder
		})
		if n < 0 {
			n = len(parts)
		}
		at := place{first.Member, first.Folder}
		if versions[at] == nil {
			versions[at] = make(map[string][]string)
		}
		if err := mergeMember(dir, parts[:n], versions[at], fetch); err != nil {
			return fmt.Errorf("output of member %d: %w", first.Member, err)
		}
		parts = parts[n:]
	}
	return nil
}

// mergeMember unpacks the parts that share a member, suffix and folder. They are merged together, because links in
// one part may point into another.
func mergeMember(dir *os.Root, parts []gang.OutputPart, versions map[string][]string, fetch func(gang.OutputPart, io.Writer) error) error {
	suffix := cmp.Or(parts[0].Suffix, gang.MemberSuffix(parts[0].Member))
	folder := firstUsableName(cmp.Or(parts[0].Folder, "."), suffix, func(name string) bool {
		info, err := dir.Lstat(name)
		return err != nil || info.IsDir()
	})
	if err := dir.MkdirAll(folder, 0o755); err != nil {
		return err
	}
	into, err := dir.OpenRoot(folder)
	if err != nil {
		return err
	}
	defer into.Close()

	m := &memberMerger{dir: into, suffix: suffix, links: newPendingLinks(), versions: versions}
	defer m.lastFolder.close()
	for _, part := range parts {
		content := func(w io.Writer) error { return fetch(part, w) }
		if part.File == "" {
			err = m.unpack(content)
		} else {
			err = m.unpackFile(part.File, part.Bytes, part.Executable, content)
		}
		if err != nil {
			return err
		}
	}
	return m.finish()
}
