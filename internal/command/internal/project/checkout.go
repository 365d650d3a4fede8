package project

import (
	"context"
	"io/fs"
	"path/filepath"
	"strings"

	"golang.org/x/sync/errgroup"
)

// checkout is what git knows about a directory of a work tree. All names are relative to the top of the work tree.
type checkout struct {
	top string
	// commit is empty before the first commit, and branch for a detached HEAD.
	commit, branch string
	// tracked includes the files of submodules.
	tracked map[string]indexEntry
	// changed holds the tracked files and submodules that differ from the commit, or are missing.
	changed map[string]bool
}

// indexEntry is a file that git tracks.
type indexEntry struct {
	object string
	isLink bool
	// unwatched means that git status ignores the file, which is marked assume-unchanged or skip-worktree.
	unwatched bool
}

// readCheckout examines only dir, so that a small project in a large repository is fast. It writes nothing there.
func readCheckout(ctx context.Context, top, dir string) (*checkout, error) {
	c := &checkout{top: top, tracked: make(map[string]indexEntry), changed: make(map[string]bool)}
	repo := repository{dir: dir}
	var group errgroup.Group
	group.Go(func() error {
		lines, err := repo.runForNames(ctx, "", "--no-optional-locks", "status", "--porcelain=v2", "-z", "--branch", "--no-ahead-behind",
			"--no-renames", "--untracked-files=no", "--ignore-submodules=untracked", ".")
		c.parseStatus(lines)
		return err
	})
	group.Go(func() error {
		lines, err := repo.runForNames(ctx, "", "ls-files", "-z", "-v", "--stage", "--full-name", "--recurse-submodules")
		c.parseIndex(lines)
		return err
	})
	return c, group.Wait()
}

// parseStatus reads the format "Porcelain Format Version 2" of git-status(1).
func (c *checkout) parseStatus(lines []string) {
	for _, line := range lines {
		if commit, found := strings.CutPrefix(line, "# branch.oid "); found && commit != "(initial)" {
			c.commit = commit
		}
		if branch, found := strings.CutPrefix(line, "# branch.head "); found && branch != "(detached)" {
			c.branch = branch
		}
		var fields []string
		switch line[0] {
		case '1': // an ordinary change
			fields = strings.SplitN(line, " ", 9)
		case 'u': // a merge conflict
			fields = strings.SplitN(line, " ", 11)
		default:
			continue
		}
		c.changed[fields[len(fields)-1]] = true
	}
}

// parseIndex reads lines of the form "TAG MODE OBJECT STAGE<tab>NAME".
func (c *checkout) parseIndex(lines []string) {
	for _, line := range lines {
		details, name, _ := strings.Cut(line, "\t")
		if fields := strings.Fields(details); len(fields) == 4 {
			c.tracked[name] = indexEntry{object: fields[2], isLink: fields[1] == "120000", unwatched: fields[0] != "H"}
		}
	}
}

// hasEntry reports whether git tracks a file under its name, and not only a link that leads to it.
func (c *checkout) hasEntry(name string, info fs.FileInfo) bool {
	entry, tracked := c.tracked[name]
	return tracked && entry.isLink == (info.Mode().Type() == fs.ModeSymlink)
}

// isBehindLink reports whether name, or one of its directories, is a tracked symbolic link.
func (c *checkout) isBehindLink(name string) bool {
	return atOrAbove(name, func(name string) bool { return c.tracked[name].isLink })
}

// areCommitted reports whether the files have the same content in the commit.
func (c *checkout) areCommitted(ctx context.Context, names []string) (bool, error) {
	var unwatched, objects strings.Builder
	for _, name := range names {
		entry, tracked := c.tracked[name]
		if !tracked || atOrAbove(name, func(name string) bool { return c.changed[name] }) {
			return false, nil
		}
		if entry.unwatched && !entry.isLink {
			unwatched.WriteString(name + "\n")
			objects.WriteString(entry.object + "\n")
		}
	}
	if unwatched.Len() == 0 {
		return true, nil
	}
	current, err := git(ctx, c.top, unwatched.String(), "hash-object", "--stdin-paths")
	return current == objects.String(), err
}

// atOrAbove reports whether a relative name, or one of its directories, matches.
func atOrAbove(name string, matches func(name string) bool) bool {
	for ; name != "."; name = filepath.Dir(name) {
		if matches(name) {
			return true
		}
	}
	return false
}
