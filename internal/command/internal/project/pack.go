package project

import (
	"context"
	"hash/crc32"
	"io"
	"math/bits"
	"runtime"
	"slices"

	"github.com/cespare/xxhash/v2"
	"golang.org/x/sync/errgroup"

	"github.com/gangd/gangd/internal/credential"
	"github.com/gangd/gangd/internal/gang"
)

const (
	// maxSegments is low enough that the largest project stays within gang.MaxProjectParts, even if each segment ends
	// with a short part.
	maxSegments = gang.MaxProjectParts * 3 / 8
	// maxPackers limits the memory used on a machine with many cores.
	maxPackers = 8
)

// Archive is a packed project. The caller closes it.
type Archive struct {
	Parts []Part
	// Credentials lists the untracked credentials in Parts that were not included explicitly.
	Credentials []credential.Finding

	tree   *tree
	spools []*spool
}

// Part is one upload of an archive.
type Part struct {
	ID    string `json:"id"`
	Bytes int64  `json:"bytes"`
	// Content must not be used if Options.Stored has reported the part.
	Content *io.SectionReader `json:"-"`
}

// IDs returns the upload IDs of the parts, in order.
func (a Archive) IDs() []string {
	var ids []string
	for _, part := range a.Parts {
		ids = append(ids, part.ID)
	}
	return ids
}

// Notes returns lines that tell the user what the project needs, or might need, but the archive lacks.
func (a Archive) Notes() []string {
	if a.tree == nil {
		return nil
	}
	notes := []string{a.tree.downloadsNote(), a.tree.followedLinksNote(), a.tree.sharedLinksNote()}
	return slices.DeleteFunc(notes, func(note string) bool { return note == "" })
}

// Close frees the disk space of the parts' content.
func (a Archive) Close() {
	for _, s := range a.spools {
		s.close()
	}
}

// segment is a run of files that is compressed separately.
type segment struct {
	files []file
	// last means that the empty directories and the end of the archive follow the files.
	last bool
}

// packedSegment is the result of reading a segment once.
type packedSegment struct {
	findings
	// digest is the XXH64 of the uncompressed entries.
	digest uint64
	parts  []Part
	spool  *spool // nil if the cluster has all parts
}

// Pack lists and packs dir. The archive has no parts if dir holds only downloads.
func Pack(ctx context.Context, dir string, o Options) (Archive, error) {
	t, err := newTree(ctx, dir, o)
	if err != nil {
		return Archive{}, err
	}
	if len(t.files) == 0 {
		return Archive{tree: t}, nil
	}
	known := loadCache(o.CacheDir, t.root)
	segments := t.segments()
	packed := make([]packedSegment, len(segments))
	group, ctx := errgroup.WithContext(ctx)
	group.SetLimit(min(runtime.GOMAXPROCS(0), maxPackers))
	for i, s := range segments {
		group.Go(func() (err error) {
			packed[i], err = t.reuseOrPack(ctx, s, known)
			return err
		})
	}
	err = group.Wait()
	archive := joinSegments(packed)
	if err != nil {
		archive.Close()
		return Archive{}, err
	}
	archive.tree = t
	t.warnAbout(packed)
	_ = saveCache(o.CacheDir, t.root, packed) // without it, the next run is only slower
	return archive, nil
}

// segments divides the files. A file's own name and size decide whether a segment starts with it,
// so most segments stay the same after an edit.
func (t *tree) segments() []segment {
	mean := max(int64(1)<<bits.Len64(uint64(t.bytes/16)), 1<<20) // the mean size of a segment; a power of two rarely changes
	var segments []segment
	start := 0
	for i := 1; i < len(t.files) && len(segments) < maxSegments-1; i++ {
		f := t.files[i]
		if int64(crc32.ChecksumIEEE([]byte(f.name)))%mean < f.Size() || t.files[i-1].Size() >= mean {
			segments = append(segments, segment{files: t.files[start:i]})
			start = i
		}
	}
	return append(segments, segment{files: t.files[start:], last: true})
}

func (t *tree) reuseOrPack(ctx context.Context, s segment, known cache) (packedSegment, error) {
	if len(known) == 0 {
		return t.pack(ctx, s)
	}
	digest := xxhash.New()
	found, err := t.writeEntries(ctx, s, digest, func([]byte) error { return nil })
	if err != nil {
		return packedSegment{}, err
	}
	parts := known[digest.Sum64()]
	if len(parts) == 0 || !t.areStored(parts) {
		return t.pack(ctx, s)
	}
	return packedSegment{findings: found, digest: digest.Sum64(), parts: parts}, nil
}

func (t *tree) pack(ctx context.Context, s segment) (packed packedSegment, err error) {
	output, err := newSpool()
	if err != nil {
		return packedSegment{}, err
	}
	defer func() {
		if packed.spool == nil {
			output.close()
		}
	}()
	compressed := newCompressor(output)
	digest := xxhash.New()
	found, err := t.writeEntries(ctx, s, io.MultiWriter(digest, compressed), compressed.adapt)
	if err != nil {
		return packedSegment{}, err
	}
	if err := compressed.Close(); err != nil {
		return packedSegment{}, err
	}
	packed = packedSegment{findings: found, digest: digest.Sum64(), parts: output.finish()}
	if !t.areStored(packed.parts) {
		packed.spool = output
	}
	return packed, nil
}

func (t *tree) areStored(parts []Part) bool {
	return !slices.ContainsFunc(parts, func(p Part) bool { return !t.Stored(p.ID) })
}

func joinSegments(packed []packedSegment) Archive {
	var a Archive
	for _, s := range packed {
		a.Parts = append(a.Parts, s.parts...)
		a.Credentials = append(a.Credentials, s.credentials...)
		if s.spool != nil {
			a.spools = append(a.spools, s.spool)
		}
	}
	return a
}

func (t *tree) warnAbout(packed []packedSegment) {
	var crlf []string
	for _, s := range packed {
		crlf = append(crlf, s.crlfScripts...)
	}
	if len(crlf) > 0 {
		t.Warn("CRLF line endings break shell scripts and #! lines: run dos2unix on %q (%d in all)", crlf[:min(len(crlf), 5)], len(crlf))
	}
}
