package client

import (
	"cmp"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path"
	"path/filepath"
	"strings"
)

// modelDir reads a model's files. A symbolic link must not lead outside root, which is the directory itself or, for a
// Hugging Face snapshot, the repository that holds the blobs. As an exception, a link may lead to the cache's shared
// blobs.
type modelDir struct {
	root   *os.Root
	shared *os.Root // nil if there are no shared blobs
	base   string   // the directory that holds the files, relative to root
	source string
}

// openModelDir accepts a plain directory, models--ORG--NAME or models--ORG--NAME/snapshots/COMMIT.
func openModelDir(dir, revision string) (*modelDir, error) {
	dir, err := filepath.Abs(dir)
	if err == nil {
		dir, err = filepath.EvalSymlinks(dir)
	}
	if err != nil {
		return nil, err
	}
	if parent := filepath.Dir(dir); revision == "" && filepath.Base(parent) == "snapshots" && isHubRepository(filepath.Dir(parent)) {
		revision = filepath.Base(dir)
		dir = filepath.Dir(parent)
	}
	d := &modelDir{base: "."}
	if isHubRepository(dir) {
		commit, err := hubCommit(dir, cmp.Or(revision, "main"))
		if err != nil {
			return nil, err
		}
		d.base = "snapshots/" + commit
		d.source = strings.ReplaceAll(strings.TrimPrefix(filepath.Base(dir), "models--"), "--", "/") + "@" + commit
	} else if revision != "" {
		return nil, fmt.Errorf("%s has no revisions: it is not a models--ORG--NAME directory of a Hugging Face cache", dir)
	}
	d.root, err = os.OpenRoot(dir)
	if err != nil {
		return nil, err
	}
	if blobs := filepath.Join(filepath.Dir(dir), "blobs"); d.source != "" && isSharedBlobStore(blobs) {
		d.shared, err = os.OpenRoot(blobs)
		if err != nil {
			return nil, errors.Join(err, d.root.Close())
		}
	}
	return d, nil
}

func (d *modelDir) close() {
	d.root.Close()
	if d.shared != nil {
		d.shared.Close()
	}
}

// isSharedBlobStore reports whether dir is where huggingface_hub keeps the Xet downloads of a whole cache (see its
// utils/_shared_blobs.py). A repository's blobs are then links into dir.
func isSharedBlobStore(dir string) bool {
	store, storeErr := os.Lstat(dir)
	marker, markerErr := os.Lstat(filepath.Join(dir, ".huggingface-shared-blobs"))
	return storeErr == nil && markerErr == nil && store.IsDir() && marker.Mode().IsRegular()
}

// locate returns the root through which to open a file, and the file's name relative to that root.
func (d *modelDir) locate(name string) (*os.Root, string) {
	if d.shared != nil {
		target, _ := filepath.EvalSymlinks(filepath.Join(d.root.Name(), name)) // a broken link fails later, when d.root opens it
		if blob, isShared := strings.CutPrefix(target, d.shared.Name()+string(filepath.Separator)); isShared {
			return d.shared, blob
		}
	}
	return d.root, name
}

func isHubRepository(dir string) bool {
	return isDir(filepath.Join(dir, "snapshots")) && (isDir(filepath.Join(dir, "blobs")) || strings.HasPrefix(filepath.Base(dir), "models--"))
}

func isDir(name string) bool {
	info, err := os.Stat(name)
	return err == nil && info.IsDir()
}

func hubCommit(repository, revision string) (string, error) {
	commit := revision
	if ref, err := fs.ReadFile(os.DirFS(repository), "refs/"+revision); err == nil {
		commit = strings.TrimSpace(string(ref))
	}
	if commit == "" || strings.ContainsAny(commit, `./\`) || !isDir(filepath.Join(repository, "snapshots", commit)) {
		return "", fmt.Errorf("%s has no snapshot of revision %q", repository, revision)
	}
	return commit, nil
}

// list returns the model's files. Their Pieces are allocated, but do not hold the hashes yet. It skips the metadata
// of Git, Hugging Face and "gangd download".
func (d *modelDir) list() (files []ManifestFile, err error) {
	err = fs.WalkDir(d.root.FS(), d.base, func(name string, entry fs.DirEntry, err error) error {
		relative := strings.TrimPrefix(name, d.base+"/")
		isOfDownload := strings.HasPrefix(path.Base(name), ".gangd-") || strings.HasSuffix(name, ".gangd-partial")
		switch {
		case err != nil:
			return err
		case entry.IsDir() && (entry.Name() == ".git" || relative == ".cache/huggingface" || isOfDownload):
			return fs.SkipDir
		case entry.IsDir() || isOfDownload:
			return nil
		}
		root, name := d.locate(name)
		info, err := root.Stat(name)
		switch {
		case err != nil:
			return fmt.Errorf("%s: a link must be relative and lead to a file below %s: %w", relative, d.root.Name(), errors.Unwrap(err))
		case !info.Mode().IsRegular():
			return fmt.Errorf("%s is not a regular file or a link to one", relative)
		}
		files = append(files, ManifestFile{Path: relative, Bytes: info.Size(), Pieces: make([]string, (info.Size()+PieceBytes-1)/PieceBytes)})
		return nil
	})
	if err == nil && len(files) == 0 {
		err = fmt.Errorf("%s has no files", d.root.Name())
	}
	return files, err
}

func (d *modelDir) readPiece(file ManifestFile, index int) ([]byte, error) {
	root, name := d.locate(path.Join(d.base, file.Path))
	f, err := root.Open(name)
	if err != nil {
		return nil, err
	}
	defer f.Close()
	if info, err := f.Stat(); err != nil || info.Size() != file.Bytes {
		return nil, cmp.Or(err, errors.New("the file changed during the push"))
	}
	offset := int64(index) * PieceBytes
	data := make([]byte, min(PieceBytes, file.Bytes-offset))
	if _, err := f.ReadAt(data, offset); err != nil {
		return nil, err
	}
	if file.Bytes < 1024 && strings.HasPrefix(string(data), "version https://git-lfs.github.com/spec/") {
		return nil, errors.New(`the file is a Git LFS pointer: run "git lfs pull" first`)
	}
	return data, nil
}
