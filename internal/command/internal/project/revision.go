package project

import (
	"context"
	"fmt"
	"path/filepath"
	"slices"
	"sync"

	"github.com/gangd/gangd/internal/command/internal/destination"
	"github.com/gangd/gangd/internal/gang"
)

// Revision finds the git commit of a project in the background, while the project is being packed.
type Revision struct {
	ctx context.Context
	// prefix is the project's directory, relative to the top of its work tree.
	prefix string
	// checkout waits for git. It is nil outside a repository.
	checkout func() (*checkout, error)
}

// FindRevision starts the search for the commit of dir. Its commands end with ctx.
func FindRevision(ctx context.Context, dir string) *Revision {
	r := &Revision{ctx: ctx}
	root, err := realPath(dir)
	if err != nil { // Pack reports the error
		return r
	}
	top := repositoryRoot(root)
	if top == "" {
		return r
	}
	r.prefix, _ = filepath.Rel(top, root) // both are absolute
	r.checkout = sync.OnceValues(func() (*checkout, error) { return readCheckout(ctx, top, root) })
	go func() { _, _ = r.checkout() }() // Source gets the same results
	return r
}

// Source returns the revision of the packed project. otherFiles are the paths of any files that are uploaded with it.
//
// The result is nil without a commit, and if git tracks none of the project's files, as in an ignored directory. The
// revision is modified if an uploaded file is not in the commit with the same content, or if a committed file of the
// project is missing. An earlier download is not part of the project, even if it was committed.
func (r *Revision) Source(a Archive, otherFiles []string) (*gang.Source, error) {
	if r.checkout == nil {
		return nil, nil
	}
	c, err := r.checkout()
	if err != nil {
		return nil, fmt.Errorf("the git commit is not recorded: %w", err)
	}
	if c.commit == "" || len(c.tracked) == 0 {
		return nil, nil
	}
	clean, err := r.isClean(c, a.tree.files, otherFiles)
	if err != nil {
		return nil, fmt.Errorf("the git commit is not recorded: %w", err)
	}
	return &gang.Source{Commit: c.commit, Branch: c.branch, Modified: !clean}, nil
}

func (r *Revision) isClean(c *checkout, files []file, otherFiles []string) (bool, error) {
	isDownload := func(dir string) bool { return destination.IsDownload(filepath.Join(c.top, r.prefix, dir)) }
	for name := range c.changed {
		inProject, _ := filepath.Rel(r.prefix, name) // both are relative to the top
		if !atOrAbove(inProject, isDownload) {
			return false, nil
		}
	}

	var names []string
	elsewhere := slices.Clone(otherFiles)
	for _, f := range files {
		switch name := filepath.Join(r.prefix, f.name); {
		case c.hasEntry(name, f):
			names = append(names, name)
		case c.isBehindLink(name):
			elsewhere = append(elsewhere, filepath.Join(c.top, name))
		default:
			return false, nil
		}
	}
	if clean, err := c.areCommitted(r.ctx, names); !clean || len(elsewhere) == 0 {
		return clean, err
	}
	return r.areCommittedAnywhere(c.top, elsewhere)
}

// areCommittedAnywhere is like checkout.areCommitted, for paths that may lead out of the project.
func (r *Revision) areCommittedAnywhere(top string, paths []string) (bool, error) {
	whole, err := readCheckout(r.ctx, top, top)
	if err != nil {
		return false, err
	}
	var names []string
	for _, path := range paths {
		target, err := realPath(path)
		if err != nil {
			return false, err
		}
		name, _ := filepath.Rel(top, target) // both are absolute
		names = append(names, name)
	}
	return whole.areCommitted(r.ctx, names)
}

// realPath returns an absolute path without links.
func realPath(path string) (string, error) {
	absolute, err := filepath.Abs(path)
	if err != nil {
		return "", err
	}
	return filepath.EvalSymlinks(absolute)
}
