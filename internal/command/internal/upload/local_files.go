package upload

import (
	"context"
	"crypto/sha256"
	"fmt"
	"io"
	"io/fs"
	"os"
	"path"
	"path/filepath"
	"slices"
	"strings"

	"github.com/gangd/gangd/internal/command/internal/cmdline"
	"github.com/gangd/gangd/internal/command/internal/display"
	"github.com/gangd/gangd/internal/command/internal/project"
	"github.com/gangd/gangd/internal/command/internal/terminal"
	"github.com/gangd/gangd/internal/config"
	"github.com/gangd/gangd/internal/credential"
	"github.com/gangd/gangd/internal/gang"
)

// LocalFiles collects the local files that a gang file names, so that nothing is uploaded until the
// whole gang file is known to be valid.
type LocalFiles struct {
	// dir is the base of relative paths.
	dir      string
	Files    map[string]localFile // keyed by upload ID
	Projects []project.Archive

	// projectDirs holds the directory of each entry of Projects.
	projectDirs []string

	finder *credential.Finder
	// named holds the files that are listed individually, and are therefore uploaded on purpose.
	named                              []os.FileInfo
	dirCredentials, projectCredentials []credential.Finding

	sources []projectSource
}

type localFile struct {
	path  string
	bytes int64
}

// NewLocalFiles returns an empty collection for the gang file at the given path.
func NewLocalFiles(gangFile string, finder *credential.Finder) *LocalFiles {
	return &LocalFiles{dir: filepath.Dir(gangFile), finder: finder, Files: make(map[string]localFile)}
}

// locate resolves a path that is relative to the gang file.
func (l *LocalFiles) locate(local string) string {
	if filepath.IsAbs(local) {
		return local
	}
	return filepath.Join(l.dir, local)
}

// ResolveAll returns the gang file src with upload IDs in place of its local files and projects, and records them for
// upload. stored reports whether the cluster already has an upload.
func (l *LocalFiles) ResolveAll(ctx context.Context, t *terminal.Terminal, path string, src []byte, isNomadJob bool, stored func(id string) bool) ([]byte, error) {
	src, err := config.ResolveFiles(cmdline.FileName(path), src, l.resolve)
	if err != nil {
		return nil, err
	}
	warn := func(format string, args ...any) {
		fmt.Fprintf(t.Err, "%s: warning: project: %s\n", display.Clean(cmdline.FileName(path)), fmt.Sprintf(format, args...))
	}
	includeName := "include"
	if isNomadJob {
		includeName = "gangd_include"
	}
	ids := make(map[string][]string) // packed projects are cached, because the gangs of a file often share one
	src, err = config.ResolveProjects(cmdline.FileName(path), src, func(dir string, include []string) ([]string, error) {
		key := fmt.Sprintf("%q %q", dir, include)
		if ids[key] != nil {
			return ids[key], nil
		}
		options := project.Options{
			Include: include, IncludeName: includeName, Getenv: t.Getenv, Finder: l.finder, Warn: warn, Stored: stored, CacheDir: ProjectCacheDir(t),
		}
		revision := project.FindRevision(ctx, l.locate(dir))
		archive, err := project.Pack(ctx, l.locate(dir), options)
		if err == nil && len(archive.Parts) == 0 {
			err = fmt.Errorf("%s has only downloads; to upload one, add it with %s", l.locate(dir), includeName)
		}
		if err != nil {
			return nil, err
		}
		if err := l.recordSource(revision, archive); err != nil {
			warn("%v", err)
		}
		l.projectCredentials = append(l.projectCredentials, archive.Credentials...)
		l.Projects = append(l.Projects, archive)
		l.projectDirs = append(l.projectDirs, l.locate(dir))
		ids[key] = archive.IDs()
		return ids[key], nil
	})
	if err != nil {
		return nil, err
	}
	return src, l.refuseCredentials(isNomadJob)
}

// CheckArguments returns an error if a gang's arguments name a download that was left out of its project. output is the
// directory that the command downloads to, or "".
func (l *LocalFiles) CheckArguments(specs []gang.Spec, output string) error {
	for _, spec := range specs {
		for _, archive := range l.Projects {
			isSamePart := func(a gang.Artifact, id string) bool { return "sha256:"+a.SHA256 == id }
			if !slices.EqualFunc(spec.Overrides.Project, archive.IDs(), isSamePart) {
				continue
			}
			if err := archive.CheckArguments(spec.Overrides.Args, output); err != nil {
				return err
			}
		}
	}
	return nil
}

// resolve implements config.FileResolver.
func (l *LocalFiles) resolve(name, local string) (map[string]string, error) {
	local = l.locate(local)
	entries, err := listUploads(local)
	if err != nil {
		return nil, err
	}
	if err := l.examine(name, local, entries); err != nil {
		return nil, err
	}
	ids := make(map[string]string)
	for _, entry := range entries {
		file := filepath.Join(local, entry)
		id, size, err := hashUpload(file)
		if err != nil {
			return nil, err
		}
		ids[path.Join(name, entry)] = id
		l.Files[id] = localFile{path: file, bytes: size}
	}
	return ids, nil
}

// examine records that a file is listed individually or, for a directory, records the credentials among its entries.
func (l *LocalFiles) examine(name, local string, entries []string) error {
	info, err := os.Stat(local)
	if err != nil {
		return err
	}
	if !info.IsDir() {
		l.named = append(l.named, info)
		return nil
	}
	findings, err := l.finder.Search(local, entries)
	for _, found := range findings {
		found.Name = path.Join(name, found.Name)
		l.dirCredentials = append(l.dirCredentials, found)
	}
	return err
}

// listUploads returns the files below a directory, or "." for a file. Hidden entries are skipped
// because they tend to hold credentials and history.
func listUploads(root string) ([]string, error) {
	if info, err := os.Stat(root); err != nil || !info.IsDir() {
		return []string{"."}, err
	}
	var entries []string
	err := fs.WalkDir(os.DirFS(root), ".", func(entry string, d fs.DirEntry, err error) error {
		if err != nil || entry == "." {
			return err
		}
		switch skip := strings.HasPrefix(d.Name(), ".") || d.Name() == "__pycache__"; {
		case skip && d.IsDir():
			return fs.SkipDir
		case skip || d.IsDir():
			return nil
		case !d.Type().IsRegular():
			return fmt.Errorf("%s is not a regular file; links inside a directory are not followed", filepath.Join(root, entry))
		case len(entries) == gang.MaxFiles:
			return fmt.Errorf("%s has more than %d files; upload a source tree with project (gangd_project in a Nomad job)", root, gang.MaxFiles)
		}
		entries = append(entries, entry)
		return nil
	})
	if err == nil && len(entries) == 0 {
		err = fmt.Errorf("%s has no files to upload", root)
	}
	return entries, err
}

// hashUpload returns a file's upload ID and size.
func hashUpload(file string) (id string, size int64, _ error) {
	info, err := os.Stat(file)
	switch {
	case err != nil:
		return "", 0, err
	case !info.Mode().IsRegular():
		return "", 0, fmt.Errorf("%s is not a regular file", file)
	case info.Size() > gang.MaxFileBytes:
		return "", 0, fmt.Errorf("%s exceeds the limit of %d MiB", file, gang.MaxFileBytes>>20)
	}
	content, err := os.Open(file)
	if err != nil {
		return "", 0, err
	}
	defer content.Close()
	hash := sha256.New()
	size, err = io.Copy(hash, io.LimitReader(content, info.Size()))
	return fmt.Sprintf("sha256:%x", hash.Sum(nil)), size, err
}
