package dirtar

import (
	"archive/tar"
	"fmt"
	"io"
	"path"
	"time"

	"github.com/klauspost/compress/gzip"
)

// Archive writes the directory of a download as a tar stream, for a client that cannot write to a disk. It holds no
// file in memory. All entries are below one folder, so that unpacking it never scatters files.
type Archive struct {
	writer   *tar.Writer
	folder   string
	modified time.Time
}

// NewArchive returns an archive whose entries are below folder. modified is the time of entries that have none.
func NewArchive(w io.Writer, folder string, modified time.Time) Archive {
	return Archive{writer: tar.NewWriter(w), folder: folder, modified: modified}
}

// Within returns the same archive, with a subfolder as the place for new entries.
func (a Archive) Within(folder string) Archive {
	a.folder = path.Join(a.folder, folder)
	return a
}

// Close ends the archive.
func (a Archive) Close() error { return a.writer.Close() }

// Add writes an entry. fill writes the content of a regular file, and is not called for other entries.
func (a Archive) Add(header tar.Header, fill func(io.Writer) error) error {
	if !validName(header.Name) || header.Typeflag == tar.TypeLink && !validName(header.Linkname) {
		return fmt.Errorf("%w: the path %q must be relative and clean", ErrInvalid, header.Name)
	}
	header.Name = path.Join(a.folder, header.Name)
	if header.ModTime.IsZero() {
		header.ModTime = a.modified
	}
	switch header.Typeflag {
	case tar.TypeDir:
		header.Name += "/"
	case tar.TypeLink:
		header.Linkname = path.Join(a.folder, header.Linkname)
	}
	if err := a.writer.WriteHeader(&header); err != nil || header.Typeflag != tar.TypeReg {
		return err
	}
	return fill(a.writer)
}

// unpackedHeader describes a file, link or folder of a stored archive as it is once unpacked under name.
func unpackedHeader(name string, stored *tar.Header) tar.Header {
	header := tar.Header{Name: name, Typeflag: stored.Typeflag, Mode: 0o755}
	switch stored.Typeflag {
	case tar.TypeReg:
		header.Size = stored.Size
		header.Mode = int64(filePermissions(stored))
	case tar.TypeSymlink:
		header.Linkname = stored.Linkname
	}
	return header
}

// AddProject adds what Project.Unpack would write, given the names in skip. It adds the project's links to skip,
// because an entry below a link could be unpacked outside the archive's folder.
func (a Archive) AddProject(skip map[string]bool, fetch func(io.Writer) error) error {
	project := Project{Skip: skip}
	return stream(fetch, func(compressed io.Reader) error {
		plain, err := gzip.NewReader(compressed)
		if err != nil {
			return fmt.Errorf("%w: %w", ErrProject, err)
		}
		return project.forEachEntry(plain, func(content io.Reader, header *tar.Header, name string) error {
			switch header.Typeflag {
			case tar.TypeSymlink:
				skip[name] = true
			case tar.TypeReg, tar.TypeDir:
			default:
				return errEntryType
			}
			return a.Add(unpackedHeader(name, header), func(w io.Writer) error {
				_, err := io.Copy(w, content)
				return err
			})
		})
	})
}
