package dirtar

import (
	"archive/tar"
	"bytes"
	"errors"
	"fmt"
	"io"
	"os"
	"path"
	"path/filepath"
	"slices"
	"syscall"

	"github.com/klauspost/compress/gzip"

	"github.com/gangd/gangd/internal/gang"
)

// MaxProjectDirs limits the directories of a project.
const MaxProjectDirs = 10 * gang.MaxProjectFiles

// nodeErrors are the extraction errors that are caused by the node rather than by the archive.
var nodeErrors = []syscall.Errno{syscall.ENOSPC, syscall.EDQUOT, syscall.EIO, syscall.EROFS, syscall.ENOMEM, syscall.EMFILE, syscall.ENFILE}

// ErrProject is wrapped if a project's archive is malformed or exceeds a limit.
var ErrProject = errors.New("invalid project archive")

// Project extracts a gang's project, which is a gzip-compressed tar archive from a tenant. Unlike an
// output, it never reaches another user, so its links may point anywhere. Nothing is written outside Dir.
type Project struct {
	Dir *os.Root
	// Skip holds the names to leave out, with everything below them.
	Skip map[string]bool
	// Created is called for each new file, link and directory, with its name in parent.
	Created func(parent *os.Root, name string) error

	files, dirs int
	bytes       int64
	last        lastFolder
	// lastDir is the directory of the most recent file, which is therefore known to exist.
	lastDir string
}

// Unpack extracts the archive while fetch streams it. An error of fetch is returned unchanged.
func (p *Project) Unpack(fetch func(io.Writer) error) error {
	defer p.last.close()
	compressed := startStage(fetch)
	plain := startStage(func(w io.Writer) error { return decompress(w, compressed) })
	err := p.forEachEntry(plain, p.create)
	plain.stop()
	if _, fetchErr := io.Copy(io.Discard, compressed); fetchErr != nil {
		return fetchErr
	}
	if errno, _ := errors.AsType[syscall.Errno](err); err == nil || slices.Contains(nodeErrors, errno) {
		return err
	}
	return fmt.Errorf("%w: %w", ErrProject, err)
}

func decompress(to io.Writer, compressed stage) error {
	plain, err := gzip.NewReader(compressed.Reader)
	if errors.Is(err, io.EOF) { // io.EOF would look like an archive without entries
		return io.ErrUnexpectedEOF
	} else if err != nil {
		return err
	}
	_, err = io.Copy(to, plain)
	return err
}

// Link creates a symbolic link that takes the place of the archive's entry, unless name is in Skip.
func (p *Project) Link(target, name string) error {
	if p.skips(name) {
		return nil
	}
	p.Skip[name] = true
	return errors.Join(p.mkdirAll(path.Dir(name)), p.Dir.Symlink(target, name), p.Created(p.Dir, name))
}

func (p *Project) skips(name string) bool {
	return name != "." && (p.Skip[name] || p.skips(path.Dir(name)))
}

// entryHandler receives an entry of a project, with its clean name.
type entryHandler func(content io.Reader, header *tar.Header, name string) error

// forEachEntry calls handle for each entry that is not skipped, and enforces the limits on files and bytes.
func (p *Project) forEachEntry(plain io.Reader, handle entryHandler) error {
	limited := &io.LimitedReader{R: plain, N: 2 * gang.MaxProjectBytes} // also limits headers that create no entry
	for archive := tar.NewReader(limited); ; {
		header, err := archive.Next()
		if errors.Is(err, io.EOF) {
			break
		} else if err != nil {
			return err
		}
		if err := p.handleEntry(archive, header, handle); err != nil {
			return fmt.Errorf("%.200q: %w", header.Name, err)
		}
	}
	_, err := io.Copy(paddingChecker{}, limited) // read to the end, because gzip's checksum comes last
	if limited.N == 0 {
		return errors.New("too many headers or too much padding")
	}
	return err
}

// paddingChecker is a writer that accepts only the zeros that follow a tar archive.
type paddingChecker struct{}

func (paddingChecker) Write(data []byte) (int, error) {
	if len(bytes.Trim(data, "\x00")) > 0 {
		return 0, errors.New("data follows the end of the archive: the uploads must be parts of a single one")
	}
	return len(data), nil
}

func (p *Project) handleEntry(content io.Reader, header *tar.Header, handle entryHandler) error {
	name := path.Clean(header.Name)
	switch {
	case header.Typeflag == tar.TypeXGlobalHeader: // git archive writes such a header
		return nil
	case !filepath.IsLocal(name) || len(name) > maxPathBytes:
		return fmt.Errorf("must be a path inside the project, of at most %d bytes", maxPathBytes)
	case p.skips(name):
		return nil
	case header.Typeflag == tar.TypeDir:
		return handle(content, header, name)
	case p.files == gang.MaxProjectFiles || header.Size > gang.MaxProjectBytes-p.bytes:
		return fmt.Errorf("the limit is %d files and %d MiB: put data on a host volume, and packages in an image", gang.MaxProjectFiles, gang.MaxProjectBytes>>20)
	}
	p.files++
	p.bytes += max(header.Size, 0)
	return handle(content, header, name)
}

func (p *Project) create(content io.Reader, header *tar.Header, name string) error {
	if header.Typeflag == tar.TypeDir {
		return p.mkdirAll(name)
	}
	if dir := path.Dir(name); dir != p.lastDir {
		if err := p.mkdirAll(dir); err != nil {
			return err
		}
		p.lastDir = dir
	}
	parent, base, err := p.last.locate(p.Dir, name)
	if err != nil {
		return err
	}
	if header.Typeflag == tar.TypeSymlink {
		err = parent.Symlink(header.Linkname, base)
	} else {
		err = createEntry(content, header, parent, base)
	}
	if err != nil {
		return err
	}
	return p.Created(parent, base)
}

func (p *Project) mkdirAll(name string) error {
	if info, err := p.Dir.Lstat(name); name == "." || err == nil && info.IsDir() {
		return nil
	}
	p.dirs++
	if p.dirs > MaxProjectDirs {
		return fmt.Errorf("the limit is %d directories", MaxProjectDirs)
	}
	if err := p.mkdirAll(path.Dir(name)); err != nil {
		return err
	}
	if err := p.Dir.Mkdir(name, 0o755); err != nil {
		return err
	}
	return p.Created(p.Dir, name)
}
