package project

import (
	"archive/tar"
	"bytes"
	"compress/gzip"
	"context"
	"errors"
	"fmt"
	"hash/crc32"
	"io"
	"math/bits"
	"os"
	"path/filepath"
	"slices"
	"strings"

	"github.com/gangd/gangd/internal/command/credential"
	"github.com/gangd/gangd/internal/gang"
)

// Archive is a packed project.
type Archive struct {
	Parts [][]byte
	// Credentials are the untracked ones in Parts that were not included explicitly.
	Credentials []credential.Finding
}

// Pack lists and packs dir.
func Pack(ctx context.Context, dir string, o Options) (Archive, error) {
	t, err := newTree(ctx, dir, o)
	if err != nil {
		return Archive{}, err
	}
	parts, err := t.pack(ctx)
	return Archive{Parts: parts, Credentials: t.credentials}, err
}

// pack returns the parts of a gzip-compressed tar archive. After an edit, most parts stay the same:
// each is compressed separately, and a file's own name and size decide whether a part starts with it.
func (t *tree) pack(ctx context.Context) (parts [][]byte, err error) {
	buffer := new(bytes.Buffer)
	compressor, _ := gzip.NewWriterLevel(buffer, gzip.BestSpeed) // the level is valid
	archive := tar.NewWriter(compressor)
	cut := func() {
		_ = compressor.Close() // a buffer cannot fail
		parts, buffer = slices.AppendSeq(parts, slices.Chunk(buffer.Bytes(), gang.MaxFileBytes/2)), new(bytes.Buffer)
		compressor.Reset(buffer)
	}
	mean := max(int64(1)<<bits.Len64(uint64(t.bytes/16)), 1<<20) // of a part; a power of two rarely changes
	for i, f := range t.files {
		starts := i > 0 && (int64(crc32.ChecksumIEEE([]byte(f.name)))%mean < f.Size() || t.files[i-1].Size() >= mean)
		if starts && len(parts) < gang.MaxProjectParts/2 {
			cut()
		}
		if err := errors.Join(ctx.Err(), t.write(archive, f)); err != nil {
			return nil, fmt.Errorf("pack %q: %w", f.name, err)
		}
	}
	for _, dir := range t.dirs {
		if err := archive.WriteHeader(&tar.Header{Typeflag: tar.TypeDir, Name: dir + "/", Mode: 0o755}); err != nil {
			return nil, fmt.Errorf("pack %q: %w", dir, err)
		}
	}
	if len(t.crlf) > 0 {
		t.Warn("CRLF line endings break shell scripts and #! lines: run dos2unix on %q (%d in all)", t.crlf[:min(len(t.crlf), 5)], len(t.crlf))
	}
	err = archive.Close()
	cut()
	return parts, err
}

func (t *tree) write(archive *tar.Writer, f file) error {
	if !f.Mode().IsRegular() {
		return t.writeLink(archive, f.name)
	}
	content, err := os.Open(filepath.Join(t.root, f.name))
	if err != nil {
		return err
	}
	defer content.Close()
	info, err := content.Stat() // it may have been saved again since it was listed
	if err != nil {
		return err
	}
	head := t.head[:min(info.Size(), credential.HeadBytes)]
	if _, err := io.ReadFull(content, head); err != nil {
		return err
	}
	t.examine(f, head)
	if err := archive.WriteHeader(&tar.Header{Name: f.name, Size: info.Size(), Mode: 0o644 | int64(info.Mode()&0o111)}); err != nil {
		return err
	}
	if _, err := archive.Write(head); err != nil {
		return err
	}
	if _, err := io.CopyN(archive, content, info.Size()-int64(len(head))); err != nil {
		return err
	}
	return archive.Flush()
}

// examine looks at the bytes that are packed, so a file is read only once, and cannot change in between.
func (t *tree) examine(f file, head []byte) {
	if isCRLFScript(head, f) {
		t.crlf = append(t.crlf, f.name)
	}
	if f.explicit {
		return
	}
	if found, ok := t.Finder.Examine(t.root, f.name, head); ok {
		t.credentials = append(t.credentials, found)
	}
}

// isCRLFScript goes by the first line. A node cannot explain such a script's failure once env or a shell has started.
func isCRLFScript(head []byte, info os.FileInfo) bool {
	line, _, _ := strings.Cut(string(head[:min(len(head), 256)]), "\n")
	return strings.HasSuffix(line, "\r") && (filepath.Ext(info.Name()) == ".sh" || info.Mode()&0o111 != 0 && strings.HasPrefix(line, "#!"))
}

// writeLink keeps a link's target, except that an absolute path into the project becomes relative.
func (t *tree) writeLink(archive *tar.Writer, name string) error {
	local := filepath.Join(t.root, name)
	target, err := os.Readlink(local)
	if err != nil {
		return err
	}
	resolved, _ := filepath.EvalSymlinks(local) // empty if the link dangles
	within, inside := strings.CutPrefix(resolved+"/", t.root+"/")
	if inside && (filepath.IsAbs(target) || !filepath.IsLocal(filepath.Join(filepath.Dir(name), target))) {
		target, _ = filepath.Rel(filepath.Dir(local), resolved) // both are absolute
	}
	exact := strings.TrimSuffix(within, "/")
	hasFile := slices.ContainsFunc(t.files, func(f file) bool { return f.name == exact || strings.HasPrefix(f.name, within) })
	if !inside || !hasFile && !slices.Contains(t.dirs, exact) {
		t.Warn("%q links to %q, which is not uploaded", name, target)
	}
	return archive.WriteHeader(&tar.Header{Typeflag: tar.TypeSymlink, Name: name, Linkname: target})
}
