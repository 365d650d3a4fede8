package fetch

import (
	"archive/tar"
	"bytes"
	"cmp"
	"context"
	"errors"
	"io"
	"io/fs"
	"path"
	"slices"
	"strings"

	"github.com/gangd/gangd/gangd/client"
	"github.com/gangd/gangd/internal/command/internal/terminal"
	"github.com/gangd/gangd/internal/command/internal/view"
	"github.com/gangd/gangd/internal/gang"
)

const (
	// maxLinks is Linux's limit on the links in one path.
	maxLinks = 40
	// maxVerifiedBytes is the size up to which an archive is downloaded whole, so that its checksum can be verified.
	maxVerifiedBytes = 8 << 20
)

// OneFile writes to w the file that "gangd run -o" would store under name. Of a large archive, it downloads only the
// headers before that file. It returns fs.ErrNotExist if there is no such file.
func OneFile(ctx context.Context, t *terminal.Terminal, c *client.Client, g client.Gang, name string, w io.Writer) error {
	listing, err := awaitUploads(ctx, t, c, g.ID, 0)
	if err != nil {
		return err
	}
	view.WarnAboutOutput(t, g, listing.Warnings)
	if listing.Incomplete && g.State == client.Succeeded { // an older version must not pass for a file that was not stored
		listing.Parts = slices.DeleteFunc(listing.Parts, func(p client.OutputPart) bool { return p.Attempt != g.Attempt })
	}
	s := fileSearch{client: c, id: g.ID, to: w}
	inCheckpoint, hasPrefix := strings.CutPrefix(name, gang.CheckpointFolder+"/")
	err = s.inOutput(ctx, listing.Parts, name)
	if errors.Is(err, fs.ErrNotExist) && hasPrefix && g.HasFinalCheckpoint(t.Now()) {
		return s.inCheckpoint(ctx, inCheckpoint)
	}
	return err
}

// fileSearch looks for one file of a gang, and copies it.
type fileSearch struct {
	client *client.Client
	id     string
	to     io.Writer
}

// inOutput searches the parts in the order in which a download merges them, and follows symbolic links.
func (s fileSearch) inOutput(ctx context.Context, parts []client.OutputPart, name string) error {
	for range maxLinks {
		owner, target, err := s.inParts(ctx, parts, name)
		if target == "" {
			return err
		}
		// A link refers to the version that its own member and attempt wrote, if there is one.
		parts = ownPartsFirst(parts, owner)
		name = target
	}
	return fs.ErrNotExist
}

// ownPartsFirst moves the parts of owner's member and attempt to the front.
func ownPartsFirst(parts []client.OutputPart, owner client.OutputPart) []client.OutputPart {
	var own, others []client.OutputPart
	for _, p := range parts {
		if suffixOf(p) == suffixOf(owner) {
			own = append(own, p)
		} else {
			others = append(others, p)
		}
	}
	return append(own, others...)
}

// suffixOf returns what a download appends to a part's file if an earlier part has other content under that name.
func suffixOf(p client.OutputPart) string { return cmp.Or(p.Suffix, gang.MemberSuffix(p.Member)) }

// inParts copies the file from the first part that has it. If name leads through a link instead, it returns that part
// and the name to look for next.
func (s fileSearch) inParts(ctx context.Context, parts []client.OutputPart, name string) (owner client.OutputPart, target string, _ error) {
	for _, p := range parts {
		target, err := s.inPart(ctx, p, name)
		if plain, isVersion := strings.CutSuffix(name, suffixOf(p)); isVersion && errors.Is(err, fs.ErrNotExist) {
			target, err = s.inPart(ctx, p, plain)
		}
		if !errors.Is(err, fs.ErrNotExist) {
			return p, target, err
		}
	}
	return client.OutputPart{}, "", fs.ErrNotExist
}

// inPart is like inParts for one part.
func (s fileSearch) inPart(ctx context.Context, p client.OutputPart, name string) (target string, _ error) {
	switch {
	case p.File != "" && path.Join(p.Folder, p.File) == name:
		return "", s.client.DownloadOutputPart(ctx, s.id, p, s.to)
	case p.File != "":
		return "", fs.ErrNotExist
	case p.Bytes > maxVerifiedBytes:
		archive := s.client.OpenOutputPart(ctx, s.id, p)
		defer archive.Close()
		return s.inArchive(archive, p.Folder, name)
	}
	var archive bytes.Buffer
	if err := s.client.DownloadOutputPart(ctx, s.id, p, &archive); err != nil {
		return "", err
	}
	return s.inArchive(&archive, p.Folder, name)
}

// inArchive is like inPart for an archive that belongs in folder. Package tar seeks past other files if r can seek.
func (s fileSearch) inArchive(r io.Reader, folder, name string) (target string, _ error) {
	archive := tar.NewReader(r)
	for {
		header, err := archive.Next()
		if errors.Is(err, io.EOF) {
			return "", fs.ErrNotExist
		} else if err != nil {
			return "", err
		}
		entry := path.Join(folder, header.Name)
		if header.Typeflag == tar.TypeReg && entry == name {
			_, err := io.Copy(s.to, archive)
			return "", err
		}
		if header.Typeflag == tar.TypeSymlink && leadsThrough(name, entry) {
			return followLink(name, entry, header.Linkname), nil
		}
	}
}

// inCheckpoint searches the newest checkpoint, and follows its links.
func (s fileSearch) inCheckpoint(ctx context.Context, name string) error {
	list, err := s.client.CheckpointFiles(ctx, s.id)
	if err != nil {
		return err
	}
	for range maxLinks {
		i := slices.IndexFunc(list.Files, func(f client.CheckpointFile) bool {
			return f.Path == name || f.Type == client.FileSymlink && leadsThrough(name, f.Path)
		})
		if i < 0 {
			break
		}
		switch f := list.Files[i]; {
		case f.Type == client.FileRegular:
			return s.client.DownloadCheckpointFile(ctx, s.id, f, emptyFile{s.to})
		case f.Type == client.FileHardLink:
			name = f.Target
		case f.Type == client.FileSymlink && !path.IsAbs(f.Target):
			name = followLink(name, f.Path, f.Target)
		default:
			return fs.ErrNotExist
		}
	}
	return fs.ErrNotExist
}

// emptyFile is a destination that has no content for a download to continue from.
type emptyFile struct{ io.Writer }

func (emptyFile) Read([]byte) (int, error) { return 0, io.EOF }

// leadsThrough reports whether entry is name, or one of its parents.
func leadsThrough(name, entry string) bool { return strings.HasPrefix(name+"/", entry+"/") }

// followLink replaces link, through which name leads, by its relative target.
func followLink(name, link, target string) string {
	return path.Join(path.Dir(link), target, name[len(link):])
}
