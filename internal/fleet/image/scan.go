package image

import (
	"archive/tar"
	"bufio"
	"errors"
	"fmt"
	"io"
	"path"
	"path/filepath"
	"strings"

	"github.com/klauspost/compress/gzip"
	"github.com/klauspost/compress/zstd"
	"github.com/moby/go-archive/compression"
)

const (
	// Each entry is charged an inode and at least one block, so that the size limit also limits inodes.
	blockBytes = 4096
	inodeBytes = 1024

	// These constants limit the scanner's memory. maxWindowBytes is the largest window that the zstd command accepts
	// by default. nodeBytes is the estimated memory of one node of a tree.
	maxWindowBytes = 128 << 20
	maxTreeBytes   = 512 << 20
	nodeBytes      = 160

	// These are limits of Linux and of os.Root.
	maxNameBytes = 255
	maxPathBytes = 4095
	maxSymlinks  = 8

	whiteoutPrefix = ".wh."
	opaqueWhiteout = ".wh..wh..opq"
)

var errEscapes = errors.New("the path leaves the layer")

// scan returns the disk space that a layer needs, or the length of its tar stream if that is more. Sparse files count
// in full. It stops once the result exceeds limit.
func scan(layer io.Reader, limit int64) (int64, error) {
	content, err := decompress(bufio.NewReaderSize(layer, 64<<10))
	if err != nil {
		return 0, err
	}
	stream := &io.LimitedReader{R: content, N: limit + 1}
	t := tree{root: &node{kind: tar.TypeDir}, nodes: map[entry]*node{}, diskBytes: blockBytes + inodeBytes}
	for entries := tar.NewReader(stream); err == nil && t.diskBytes <= limit; {
		var h *tar.Header
		h, err = entries.Next()
		if err == nil {
			h.Size = min(h.Size, limit+1) // capped, so that the sum of the sizes cannot overflow
			err = t.add(h)
			if err != nil {
				err = fmt.Errorf("%.100q: %w", h.Name, err)
			}
		}
	}
	if err == io.EOF {
		_, err = io.Copy(io.Discard, stream)
	}
	return max(t.diskBytes, limit+1-stream.N), err
}

// decompress detects the format as Docker does, whatever the media type says.
func decompress(r *bufio.Reader) (io.Reader, error) {
	switch magic, _ := r.Peek(10); compression.Detect(magic) {
	case compression.None:
		return r, nil
	case compression.Gzip:
		return gzip.NewReader(r)
	case compression.Zstd:
		return zstd.NewReader(r, zstd.WithDecoderConcurrency(1), zstd.WithDecoderMaxWindow(maxWindowBytes))
	}
	return nil, errors.New("only gzip and zstd compression are supported")
}

// tree simulates archive.Unpack of github.com/moby/go-archive in an empty directory, with overlay whiteouts.
type tree struct {
	root                   *node
	nodes                  map[entry]*node
	diskBytes, memoryBytes int64
}

// entry identifies a name within a directory.
type entry struct {
	dir  *node
	name string
}

// node is a simulated file, directory or link.
type node struct {
	parent *node
	kind   byte // a tar type flag
	target string
}

func roundUpToBlocks(bytes int64) int64 { return (bytes + blockBytes - 1) / blockBytes * blockBytes }

func (t *tree) add(h *tar.Header) error {
	if h.Typeflag == tar.TypeXGlobalHeader {
		return nil
	}
	at, err := t.locate(h.Name)
	if err != nil || at.name == "." || at.name == opaqueWhiteout {
		return err
	}
	t.diskBytes += roundUpToBlocks(max(h.Size, blockBytes) - blockBytes) // create charges the first block
	for key, value := range h.PAXRecords {
		if strings.HasPrefix(key, "SCHILY.xattr.") {
			t.diskBytes += roundUpToBlocks(int64(len(key) + len(value)))
		}
	}
	if name, ok := strings.CutPrefix(at.name, whiteoutPrefix); ok {
		at.name = name
		if name == "" || name == "." || name == ".." || t.nodes[at] != nil {
			return errors.New("a whiteout must name a file of a lower layer")
		}
		return t.create(at, tar.TypeChar, "")
	}
	if old := t.nodes[at]; old != nil && old.kind == tar.TypeDir && h.Typeflag == tar.TypeDir {
		return nil
	}
	delete(t.nodes, at)
	switch h.Typeflag {
	case tar.TypeDir, tar.TypeReg, tar.TypeGNUSparse, tar.TypeSymlink, tar.TypeBlock, tar.TypeChar, tar.TypeFifo:
		return t.create(at, h.Typeflag, h.Linkname)
	case tar.TypeLink:
		source, err := t.locate(h.Linkname)
		if n := t.nodes[source]; err == nil && n != nil && n.kind != tar.TypeDir {
			return t.create(at, n.kind, n.target)
		}
		return fmt.Errorf("hard link to %.100q, which is not a file of the same layer", h.Linkname)
	}
	return fmt.Errorf("unsupported tar entry type %q", h.Typeflag)
}

func (t *tree) create(at entry, kind byte, target string) error {
	t.diskBytes += blockBytes + inodeBytes
	t.memoryBytes += int64(nodeBytes + len(at.name) + len(target))
	switch {
	case t.memoryBytes > maxTreeBytes:
		return errors.New("too many files; split the layer")
	case len(at.name) > maxNameBytes || len(target) > maxPathBytes || kind == tar.TypeSymlink && target == "":
		return errors.New("invalid length of a name or link")
	}
	t.nodes[entry{at.dir, strings.Clone(at.name)}] = &node{at.dir, kind, strings.Clone(target)} // cloned, because a substring would keep the whole tar header in memory
	return nil
}

// locate returns the entry for a path, and creates the directories that lead to it. It follows the layer's own symbolic links.
func (t *tree) locate(name string) (entry, error) {
	name = path.Clean(strings.TrimLeft(name, "/"))
	if !filepath.IsLocal(name) {
		return entry{}, errEscapes
	} else if len(name) > maxPathBytes {
		return entry{}, errors.New("the path is too long")
	}
	at := entry{dir: t.root}
	links := 0
	followedAbsoluteLink := false
	for rest := path.Dir(name); rest != ""; {
		at.name, rest, _ = strings.Cut(rest, "/")
		switch n := t.nodes[at]; {
		case at.name == "" || at.name == "." || at.name == ".." && at.dir == t.root && followedAbsoluteLink:
		case at.name == "..":
			at.dir = at.dir.parent
			if at.dir == nil {
				return at, errEscapes
			}
		case n == nil:
			if err := t.create(at, tar.TypeDir, ""); err != nil {
				return at, err
			}
			at.dir = t.nodes[at]
		case n.kind == tar.TypeDir:
			at.dir = n
		case n.kind == tar.TypeSymlink && links < maxSymlinks:
			links++
			rest = n.target + "/" + rest
			if path.IsAbs(rest) {
				at.dir = t.root
				followedAbsoluteLink = true
			}
		default:
			return at, fmt.Errorf("%.100q is not a directory", at.name)
		}
	}
	return entry{at.dir, path.Base(name)}, nil
}
