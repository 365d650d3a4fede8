package image

import (
	"archive/tar"
	"bytes"
	"cmp"
	"context"
	"errors"
	"io"
	"path"
	"strings"

	v1 "github.com/google/go-containerregistry/pkg/v1"
	"github.com/google/go-containerregistry/pkg/v1/empty"
	"github.com/google/go-containerregistry/pkg/v1/layout"
	"github.com/google/go-containerregistry/pkg/v1/mutate"
	"github.com/google/go-containerregistry/pkg/v1/partial"
	"github.com/google/go-containerregistry/pkg/v1/tarball"
	"github.com/google/go-containerregistry/pkg/v1/types"

	"github.com/gangd/gangd/internal/fleet/catalog"
	"github.com/gangd/gangd/internal/gang"
)

const (
	// entryBytes is charged for each file, link and directory, so that the size limit also bounds inodes.
	entryBytes     = 4096
	maxPasswdBytes = 1 << 20
	whiteoutPrefix = ".wh."
	opaqueWhiteout = ".wh..wh..opq"
)

var errTooLarge = errors.New("the layers are too large")

// download writes an OCI layout that is safe to give to apptainer build. It has the image's layers,
// whose unpacked size is within the limit, then safetyLayer, and none of the image's configuration.
func download(ctx context.Context, pull catalog.Pull, img v1.Image, dir string) (_ catalog.ImageConfig, unpacked int64, _ error) {
	var none catalog.ImageConfig
	file, err := img.ConfigFile()
	if err != nil {
		return none, 0, pullError(pull, err)
	}
	if file.OS != "linux" {
		return none, 0, gang.RefuseField("image", "%s is not a Linux image", pull.Ref)
	}
	store, err := layout.Write(dir, empty.Index)
	if err != nil {
		return none, 0, err
	}
	layers, err := saveLayers(img, store)
	if err != nil {
		return none, 0, pullError(pull, err)
	}
	files := contents{room: pull.Policy.Bytes()}
	for _, layer := range layers {
		switch err := files.scan(ctx, layer); {
		case errors.Is(err, errTooLarge):
			return none, 0, tooLarge(pull, "unpacked")
		case err != nil:
			return none, 0, cmp.Or(ctx.Err(), gang.RefuseField("image", "%s has an invalid layer: %.200v", pull.Ref, err))
		}
	}
	c := file.Config
	return catalog.ImageConfig{
		Tenant: pull.Tenant, Source: pull.Ref.String(),
		Entrypoint: c.Entrypoint, Cmd: c.Cmd, Env: c.Env, WorkDir: c.WorkingDir, Home: files.home(c.User), Shell: files.shell,
	}, pull.Policy.Bytes() - files.room, writeImage(store, file.Architecture, layers)
}

// saveLayers downloads the layers, whose sizes and digests the library verifies, and returns the local copies.
func saveLayers(img v1.Image, store layout.Path) ([]savedLayer, error) {
	manifest, err := img.Manifest()
	if err != nil {
		return nil, err
	}
	var saved []savedLayer
	for _, d := range manifest.Layers {
		layer, err := img.LayerByDigest(d.Digest)
		if err != nil {
			return nil, err
		}
		content, err := layer.Compressed()
		if err != nil {
			return nil, err
		}
		err = store.WriteBlob(d.Digest, content)
		content.Close()
		if err != nil {
			return nil, err
		}
		saved = append(saved, savedLayer{store, d})
	}
	return saved, nil
}

// writeImage lists the layers and safetyLayer as the layout's only image.
func writeImage(store layout.Path, architecture string, saved []savedLayer) error {
	img, err := mutate.ConfigFile(empty.Image, &v1.ConfigFile{OS: "linux", Architecture: architecture, RootFS: v1.RootFS{Type: "layers"}})
	if err != nil {
		return err
	}
	last, err := safetyLayer()
	if err != nil {
		return err
	}
	var layers []v1.Layer
	for _, s := range saved {
		layer, err := s.layer()
		if err != nil {
			return err
		}
		layers = append(layers, layer)
	}
	if img, err = mutate.AppendLayers(img, append(layers, last)...); err != nil {
		return err
	}
	return store.AppendImage(img)
}

// safetyLayer replaces the paths that apptainer build writes to after unpacking. It follows symbolic
// links there (makeBaseEnv in its base_environment.go), which could lead to the agent's own files.
func safetyLayer() (v1.Layer, error) {
	var content bytes.Buffer
	w := tar.NewWriter(&content)
	var errs []error
	for _, name := range []string{whiteoutPrefix + ".singularity.d", "etc/", "etc/hosts", "etc/resolv.conf", "var/"} {
		header := &tar.Header{Name: name, Typeflag: tar.TypeReg, Mode: 0o644}
		if strings.HasSuffix(name, "/") {
			header.Typeflag, header.Mode = tar.TypeDir, 0o755
		}
		errs = append(errs, w.WriteHeader(header))
	}
	if err := errors.Join(append(errs, w.Close())...); err != nil {
		return nil, err
	}
	return tarball.LayerFromOpener(func() (io.ReadCloser, error) { return io.NopCloser(bytes.NewReader(content.Bytes())), nil })
}

// contents is what a scan of the layers, in order, has found.
type contents struct {
	room   int64 // what remains of the size limit
	shell  string
	passwd string
	dirs   []string // the path of a directory that exists and has been charged
}

// newParents counts the directories that unpacking may have to create for an entry. Layers list a
// directory's entries together, so only the previous entry's path is remembered.
func (c *contents) newParents(header *tar.Header) int64 {
	names := strings.Split(path.Clean("/" + header.Name)[1:], "/")
	parents, known := names[:len(names)-1], 0
	for known < min(len(parents), len(c.dirs)) && parents[known] == c.dirs[known] {
		known++
	}
	switch header.Typeflag {
	case tar.TypeDir:
		c.dirs = names
	case tar.TypeSymlink, tar.TypeLink: // the same path may now lead elsewhere
		c.dirs = nil
	default:
		c.dirs = parents
	}
	return int64(len(parents) - known)
}

// scan charges a layer's files, or its tar stream if that is longer. Sparse files count in full.
func (c *contents) scan(ctx context.Context, saved savedLayer) error {
	layer, err := saved.layer()
	if err != nil {
		return err
	}
	content, err := layer.Uncompressed()
	if err != nil {
		return err
	}
	defer content.Close()
	stream := &boundedReader{ctx: ctx, from: content, room: c.room}
	for entries := tar.NewReader(stream); ; {
		header, err := entries.Next()
		if errors.Is(err, io.EOF) {
			_, err = io.Copy(io.Discard, stream)
			c.room = min(c.room, stream.room)
			return err
		} else if err != nil {
			return err
		}
		if c.room -= entryBytes * (1 + c.newParents(header)); header.Size < 0 || header.Size > c.room {
			return errTooLarge
		}
		c.room -= header.Size
		if err := c.note(header, entries); err != nil {
			return err
		}
	}
}

func (c *contents) note(header *tar.Header, content io.Reader) error {
	name := path.Clean("/" + header.Name)
	dir, base := path.Split(name)
	removed, isWhiteout := strings.CutPrefix(base, whiteoutPrefix)
	switch {
	case name == "/bin/sh" || name == "/usr/bin/sh":
		c.shell = name
	case base == opaqueWhiteout && strings.HasPrefix(c.shell, dir), isWhiteout && strings.HasPrefix(c.shell+"/", dir+removed+"/"):
		c.shell = ""
	case name == "/etc/passwd":
		passwd, err := io.ReadAll(io.LimitReader(content, maxPasswdBytes))
		c.passwd = string(passwd)
		return err
	}
	return nil
}

// home returns the home directory of a USER, which is a name or an ID with an optional group.
func (c *contents) home(user string) string {
	user, _, _ = strings.Cut(cmp.Or(user, "0"), ":")
	for line := range strings.Lines(c.passwd) {
		if fields := strings.Split(line, ":"); len(fields) == 7 && (fields[0] == user || fields[2] == user) {
			return fields[5]
		}
	}
	return ""
}

// boundedReader fails with errTooLarge after room bytes, and when ctx ends.
type boundedReader struct {
	ctx  context.Context
	from io.Reader
	room int64
}

func (r *boundedReader) Read(p []byte) (int, error) {
	n, err := r.from.Read(p)
	if r.room -= int64(n); r.room < 0 {
		return 0, errTooLarge
	}
	return n, cmp.Or(r.ctx.Err(), err)
}

// savedLayer is a layer in a local OCI layout.
type savedLayer struct {
	store      layout.Path
	descriptor v1.Descriptor
}

func (s savedLayer) layer() (v1.Layer, error) { return partial.CompressedToLayer(s) }

// Digest implements partial.CompressedLayer.
func (s savedLayer) Digest() (v1.Hash, error) { return s.descriptor.Digest, nil }

// Compressed implements partial.CompressedLayer.
func (s savedLayer) Compressed() (io.ReadCloser, error) { return s.store.Blob(s.descriptor.Digest) }

// Size implements partial.CompressedLayer.
func (s savedLayer) Size() (int64, error) { return s.descriptor.Size, nil }

// MediaType implements partial.CompressedLayer.
func (s savedLayer) MediaType() (types.MediaType, error) { return s.descriptor.MediaType, nil }
