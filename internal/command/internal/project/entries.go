package project

import (
	"archive/tar"
	"context"
	"fmt"
	"io"
	"os"
	"path/filepath"
	"strings"
	"syscall"

	"github.com/gangd/gangd/internal/credential"
)

// findings holds the problems in some entries that must be reported to the user.
type findings struct {
	crlfScripts []string // scripts with Windows line endings
	credentials []credential.Finding
}

// entryWriter writes a segment's entries in tar format, and examines them.
type entryWriter struct {
	findings
	tree    *tree
	archive *tar.Writer
	buffer  []byte
	// beforeFile is called with the start of each regular file, before its header is written.
	beforeFile func(head []byte) error
}

// writeEntries writes the part of the tar archive that belongs to a segment.
func (t *tree) writeEntries(ctx context.Context, s segment, to io.Writer, beforeFile func(head []byte) error) (findings, error) {
	w := entryWriter{tree: t, archive: tar.NewWriter(to), buffer: make([]byte, credential.HeadBytes), beforeFile: beforeFile}
	for _, f := range s.files {
		if err := w.write(ctx, f); err != nil {
			return findings{}, fmt.Errorf("pack %q: %w", f.name, err)
		}
	}
	if !s.last {
		return w.findings, nil
	}
	for _, dir := range t.dirs {
		if err := w.archive.WriteHeader(&tar.Header{Typeflag: tar.TypeDir, Name: dir + "/", Mode: 0o755}); err != nil {
			return findings{}, fmt.Errorf("pack %q: %w", dir, err)
		}
	}
	return w.findings, w.archive.Close()
}

func (w *entryWriter) write(ctx context.Context, f file) error {
	if !f.Mode().IsRegular() {
		return w.archive.WriteHeader(&tar.Header{Typeflag: tar.TypeSymlink, Name: f.name, Linkname: f.linkText})
	}
	content, err := os.OpenFile(f.path, os.O_RDONLY|syscall.O_NONBLOCK, 0)
	if err != nil {
		return err
	}
	defer content.Close()
	info, err := content.Stat() // it may have been saved again since it was listed
	if err != nil {
		return err
	}
	chunk, err := w.read(ctx, content, info.Size())
	if err != nil {
		return err
	}
	w.examine(f, chunk)
	if err := w.beforeFile(chunk); err != nil {
		return err
	}
	if err := w.archive.WriteHeader(&tar.Header{Name: f.name, Size: info.Size(), Mode: 0o644 | int64(info.Mode()&0o111)}); err != nil {
		return err
	}
	for left := info.Size(); left > 0; {
		if _, err := w.archive.Write(chunk); err != nil {
			return err
		}
		left -= int64(len(chunk))
		chunk, err = w.read(ctx, content, left)
		if err != nil {
			return err
		}
	}
	return w.archive.Flush()
}

// read returns the next chunk of a file, given how many bytes remain. The chunk is valid until the next call.
func (w *entryWriter) read(ctx context.Context, content io.Reader, left int64) ([]byte, error) {
	if err := ctx.Err(); err != nil {
		return nil, err
	}
	chunk := w.buffer[:min(left, int64(len(w.buffer)))]
	_, err := io.ReadFull(content, chunk)
	return chunk, err
}

// examine checks the same bytes that are packed, so a file cannot change between the check and the upload.
func (w *entryWriter) examine(f file, head []byte) {
	if isCRLFScript(head, f) {
		w.crlfScripts = append(w.crlfScripts, f.name)
	}
	if f.explicit {
		return
	}
	examine := w.tree.Finder.Examine
	if f.path != filepath.Join(w.tree.root, f.name) {
		examine = w.tree.Finder.ExamineLinked
	}
	if found, ok := examine(f.path, f.name, head); ok {
		w.credentials = append(w.credentials, found)
	}
}

// isCRLFScript reports whether a script's first line has a Windows line ending. A node cannot explain such a script's
// failure once env or a shell has started.
func isCRLFScript(head []byte, info os.FileInfo) bool {
	line, _, _ := strings.Cut(string(head[:min(len(head), 256)]), "\n")
	return strings.HasSuffix(line, "\r") && (filepath.Ext(info.Name()) == ".sh" || info.Mode()&0o111 != 0 && strings.HasPrefix(line, "#!"))
}
