package cache

import (
	"archive/tar"
	"bufio"
	"errors"
	"fmt"
	"io"
	"maps"
	"os"
	"path"
	"strings"
	"syscall"

	"github.com/klauspost/compress/gzip"
	"github.com/klauspost/compress/zstd"
	"github.com/moby/go-archive"
	"github.com/moby/go-archive/chrootarchive"
	"github.com/moby/go-archive/compression"

	"github.com/gangd/gangd/internal/fleet/weights"
	"github.com/gangd/gangd/internal/gang"
)

const (
	nobodyID = 65534
	paxXattr = "SCHILY.xattr."
	// minFreeBytes distinguishes a full disk from an inode that has no space for an extended attribute. Both cause ENOSPC.
	minFreeBytes = 64 << 20
)

// untar extracts an uncompressed stream as Docker's overlay2 does, in a thread whose root is dir.
func untar(stream io.Reader, dir string) error {
	return chrootarchive.UntarUncompressed(stream, dir, &archive.TarOptions{WhiteoutFormat: archive.OverlayWhiteoutFormat, BestEffortXattrs: true})
}

// extract unpacks a layer of at most limit bytes into dir.
func extract(layer io.Reader, dir string, limit int64) error {
	r, w := io.Pipe()
	done := make(chan error)
	go func() {
		err := sanitize(bufio.NewWriterSize(w, bufferBytes), layer, limit)
		w.CloseWithError(err)
		done <- err
	}()
	err := untar(bufio.NewReaderSize(r, bufferBytes), dir)
	r.Close()
	if cause := <-done; cause != nil && !errors.Is(cause, io.ErrClosedPipe) {
		return cause
	}
	return err
}

func decompress(layer io.Reader) (io.ReadCloser, error) {
	r := bufio.NewReaderSize(layer, bufferBytes)
	switch magic, err := r.Peek(10); {
	case err != nil && err != io.EOF:
		return nil, err
	case compression.Detect(magic) == compression.Gzip:
		return gzip.NewReader(r)
	case compression.Detect(magic) == compression.Zstd:
		decoder, err := zstd.NewReader(r, zstd.WithDecoderConcurrency(1))
		return decoder.IOReadCloser(), err
	}
	return io.NopCloser(r), nil
}

// sanitize rewrites a layer as an uncompressed archive. It drops devices and the attributes that control overlayfs,
// and replaces owners that cannot be mapped.
func sanitize(dst *bufio.Writer, layer io.Reader, limit int64) error {
	stream, err := decompress(layer)
	if err != nil {
		return err
	}
	defer stream.Close()
	in := tar.NewReader(stream)
	out := tar.NewWriter(dst)
	devices := make(map[string]bool)
	buffer := make([]byte, bufferBytes)
	for remaining := limit; ; {
		h, err := in.Next()
		if err == io.EOF {
			_, err = io.Copy(io.Discard, io.LimitReader(stream, bufferBytes)) // read on, because the compressed stream's checksum follows the tar padding
			return errors.Join(err, out.Close(), dst.Flush())
		} else if err != nil {
			return err
		}
		remaining -= max(0, h.Size)
		if remaining < 0 { // only file sizes are checked; the import has already counted this content's inodes
			return fmt.Errorf("it unpacks to more than the %s that its manifest declares", weights.FormatBytes(limit))
		}
		switch kind := h.Typeflag; {
		case kind == tar.TypeXGlobalHeader:
			continue
		case kind == tar.TypeBlock, kind == tar.TypeChar && h.Devmajor|h.Devminor != 0, // device 0:0 is a whiteout, and is kept
			kind == tar.TypeLink && devices[path.Join("/", h.Linkname)]:
			devices[path.Join("/", h.Name)] = true
			continue
		case kind == tar.TypeGNUSparse:
			h.Typeflag = tar.TypeReg
		}
		delete(devices, path.Join("/", h.Name))
		maps.DeleteFunc(h.PAXRecords, func(key, _ string) bool {
			name, isXattr := strings.CutPrefix(key, paxXattr)
			return !isXattr || strings.HasPrefix(name, "trusted.") || strings.HasPrefix(name, "user.overlay.")
		})
		if err := out.WriteHeader(&tar.Header{
			Format: tar.FormatPAX, Typeflag: h.Typeflag, Name: path.Clean(h.Name), Linkname: h.Linkname, Size: h.Size,
			Mode: h.Mode & 0o7777, Uid: mappableID(h.Uid), Gid: mappableID(h.Gid), ModTime: h.ModTime, PAXRecords: h.PAXRecords,
		}); err != nil {
			return err
		}
		if _, err := io.CopyBuffer(out, in, buffer); err != nil {
			return err
		}
	}
}

// mappableID returns a user or group ID if a container's user namespace can map it, and otherwise nobodyID.
func mappableID(id int) int {
	if id < 0 || id >= gang.SubordinateIDs {
		return nobodyID
	}
	return id
}

// causedByContent reports whether an error of extract would recur on a healthy node.
func causedByContent(err error, dir string) bool {
	errno, _ := errors.AsType[syscall.Errno](err)
	switch errno {
	case 0, syscall.ENOENT, syscall.EEXIST, syscall.ENOTDIR, syscall.EISDIR, syscall.ELOOP, syscall.ENAMETOOLONG,
		syscall.EINVAL, syscall.EMLINK, syscall.E2BIG, syscall.ERANGE:
		return true
	case syscall.EPERM: // a hard link to a directory
		return errors.As(err, new(*os.LinkError))
	case syscall.ENOSPC, syscall.EACCES:
		failed, ok := errors.AsType[*os.PathError](err)
		_, free := diskSpace(dir)
		return ok && failed.Op == "lsetxattr" && free > minFreeBytes
	}
	return false
}
