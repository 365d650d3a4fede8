package project

import (
	"context"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"

	"github.com/gangd/gangd/internal/credential"
)

// resolveLinks decides what each symbolic link becomes, so that it leads to the same content on a node:
//
//   - A link to something that is uploaded stays a link, and is made relative.
//   - An absolute link to shared storage stays as it is, and so does a link of a virtual environment, or a dangling one.
//   - Any other link is replaced by its target.
//
// Each directory is uploaded once, and further links to it fall under the first rule. That also ends cycles.
func (t *tree) resolveLinks(ctx context.Context) error {
	for i := 0; i < len(t.files); i++ { // following a link appends files
		link := t.files[i]
		if link.Mode().IsRegular() {
			continue
		}
		resolved, err := t.resolveLink(ctx, link)
		if err != nil {
			return fmt.Errorf("the link %q: %w", link.name, err)
		}
		t.files[i] = resolved
	}
	t.files = slices.DeleteFunc(t.files, func(f file) bool { return f.FileInfo == nil })
	return nil
}

// resolveLink returns the entry that takes a link's place. That is the zero file if the link has become a directory.
func (t *tree) resolveLink(ctx context.Context, link file) (file, error) {
	text, err := os.Readlink(link.path)
	if err != nil {
		return file{}, err
	}
	link.linkText = text
	leaves := filepath.IsAbs(text) || !filepath.IsLocal(filepath.Join(filepath.Dir(link.name), text))
	target, err := filepath.EvalSymlinks(link.path)
	if err != nil { // an absolute path may exist only on the nodes
		if leaves && !filepath.IsAbs(text) {
			t.Warn("%q links to %q, which does not exist", link.name, text)
		}
		return link, nil
	}
	if name, isUploaded := t.nameInProject(target); isUploaded {
		link.targetName = name
		link.linkText, _ = filepath.Rel(filepath.Dir(link.name), name) // both are relative to the root
		return link, nil
	}
	if !link.explicit && isOfVirtualEnvironment(link.path, target) {
		return link, nil
	}
	if shared := t.sharedTarget(link.path); !link.explicit && shared != "" {
		link.linkText = shared
		t.sharedLinks = append(t.sharedLinks, link.name+" -> "+shared)
		return link, nil
	}
	return t.follow(ctx, link, target)
}

// nameInProject returns the name of a local path that is below the root, or below the target of a link that was
// followed.
func (t *tree) nameInProject(path string) (string, bool) {
	for _, source := range t.sources {
		if rest, found := below(source.path, path); found {
			return filepath.Join(source.name, rest), true
		}
	}
	return "", false
}

// below returns path relative to dir, and whether it is dir or is inside it.
func below(dir, path string) (string, bool) {
	rest, err := filepath.Rel(dir, path)
	return rest, err == nil && filepath.IsLocal(rest)
}

func isBelow(dir, path string) bool {
	_, found := below(dir, path)
	return found
}

// isOfVirtualEnvironment reports whether a link leads to a Python environment, or is one of an environment's links to
// its interpreter. Copies of those would not work.
func isOfVirtualEnvironment(link, target string) bool {
	dir := filepath.Dir(link)
	return isVirtualEnvironment(target) || filepath.Base(dir) == "bin" && isVirtualEnvironment(filepath.Dir(dir))
}

func isVirtualEnvironment(dir string) bool {
	_, err := os.Stat(filepath.Join(dir, "pyvenv.cfg"))
	return err == nil
}

// follow returns the file that a link leads to, or adds the content of the directory that it leads to.
func (t *tree) follow(ctx context.Context, link file, target string) (file, error) {
	info, err := os.Stat(target)
	if err != nil {
		return file{}, err
	}
	dir := location{path: target, name: link.name}
	if info.IsDir() && !link.explicit && !link.included {
		// A rule such as "data/" does not match a link, but its author wants to leave the directory out.
		ignored, err := t.ignoredThroughLink(ctx, link.name, []string{link.name + "/"})
		if err != nil || len(ignored) > 0 || t.recordDownload(dir) {
			return file{}, err
		}
	}
	if !link.explicit && filepath.Ext(target) == ".log" && t.isHidden(link, target) {
		return file{}, nil // tools such as Weights & Biases link their logs in ~/.cache, which no program reads
	}
	if err := t.checkTarget(link, target, info); err != nil {
		return file{}, err
	}
	t.followed = append(t.followed, link.name)
	if !info.IsDir() {
		return file{FileInfo: info, location: dir}, nil
	}
	t.sources = append(t.sources, dir)
	return file{}, t.listTarget(ctx, link, dir)
}

// checkTarget returns an error if a link must not be followed. A link in a cloned repository is untrusted, so a
// target that may be private is uploaded only on request.
func (t *tree) checkTarget(link file, target string, info os.FileInfo) error {
	const ignore = "list the link in .gitignore (if tracked, also git rm --cached it)"
	var problem string
	switch {
	case !info.IsDir() && !info.Mode().IsRegular():
		problem = "is a special file"
	case info.IsDir() && ContainsHome(target, t.Getenv):
		problem = "is or contains a home directory"
	case credential.IsInPrivateDir(target):
		problem = "is a place for credentials"
	case isBelow(target, t.root) || isBelow(target, link.path):
		problem = "contains the link itself"
	}
	if problem != "" {
		return fmt.Errorf("its target %s %s. Link to what the program needs instead, or %s", target, problem, ignore)
	}
	switch {
	case link.explicit:
		return nil
	case t.isHidden(link, target):
		problem = "is hidden"
	case !t.isInRepository(link.path, target) && t.index.Tracks(link.path):
		problem = "is outside the repository that tracks the link"
	default:
		return nil
	}
	return fmt.Errorf("its target %s %s, so it is uploaded only on request.\nTo upload the target, add the link with %s. To leave it out, %s",
		target, problem, t.IncludeName, ignore)
}

// isHidden reports whether the way from a link to its target enters a hidden directory, such as .config, or ends in a
// hidden file of a home directory.
func (t *tree) isHidden(link file, target string) bool {
	way, _ := filepath.Rel(filepath.Dir(link.path), target) // both are absolute
	if info, err := os.Stat(target); err == nil && !info.IsDir() && !ContainsHome(filepath.Dir(target), t.Getenv) {
		way = filepath.Dir(way)
	}
	return slices.ContainsFunc(strings.Split(way, "/"), func(part string) bool {
		return strings.HasPrefix(part, ".") && part != "." && part != ".."
	})
}

// isInRepository reports whether target is in the git repository of a link, or in that of the project.
func (t *tree) isInRepository(link, target string) bool {
	return isBelow(repositoryRoot(filepath.Dir(link)), target) || isBelow(repositoryRoot(t.root), target)
}

// listTarget adds the directory that a link leads to, without what its own ignore rules or the project's exclude.
func (t *tree) listTarget(ctx context.Context, link file, dir location) error {
	repo, err := openLinkedDirectory(ctx, dir.path)
	if err != nil {
		return err
	}
	defer repo.close()
	firstFile := len(t.files)
	firstDir := len(t.dirs)
	if err := t.listIn(ctx, repo, dir); err != nil {
		return err
	}
	if link.explicit || link.included {
		for i := firstFile; i < len(t.files); i++ {
			t.files[i].included = true
		}
		return nil
	}
	var names []string
	for _, f := range t.files[firstFile:] {
		names = append(names, f.name)
	}
	for _, name := range t.dirs[firstDir:] {
		names = append(names, name+"/")
	}
	ignored, err := t.ignoredThroughLink(ctx, link.name, names)
	t.files = append(t.files[:firstFile], slices.DeleteFunc(t.files[firstFile:], func(f file) bool { return ignored[f.name] })...)
	t.dirs = append(t.dirs[:firstDir], slices.DeleteFunc(t.dirs[firstDir:], func(name string) bool { return ignored[name] })...)
	return err
}

// ignoredThroughLink returns the names that the project's ignore rules would exclude if link were a directory.
// The name of a directory is given with a trailing slash, and returned without.
func (t *tree) ignoredThroughLink(ctx context.Context, link string, names []string) (map[string]bool, error) {
	repo, err := openShadow(ctx, t.root, filepath.Dir(link))
	if err != nil {
		return nil, err
	}
	defer repo.close()
	var paths []string
	for _, name := range names {
		path, isDir := strings.CutSuffix(name, "/")
		paths = append(paths, path)
		if !isDir {
			continue
		}
		if err := os.MkdirAll(filepath.Join(repo.dir, path), 0o700); err != nil {
			return nil, err
		}
	}
	return repo.ignored(ctx, paths)
}

// checkLinks warns of links to ignored parts of the project. It fails if a link hides something that was included.
func (t *tree) checkLinks() error {
	dirs := make(map[string]bool)
	for _, dir := range t.dirs {
		dirs[dir] = true
	}
	for i, f := range t.files {
		if f.Mode().IsRegular() {
			continue
		}
		next, _ := slices.BinarySearchFunc(t.files[i:], f.name+"/", func(f file, name string) int { return strings.Compare(f.name, name) })
		if i+next < len(t.files) && strings.HasPrefix(t.files[i+next].name, f.name+"/") {
			return fmt.Errorf("cannot include %q: %q is uploaded as a symbolic link; include the link itself", t.files[i+next].name, f.name)
		}
		if f.targetName != "" && !t.hasFiles[f.targetName] && !dirs[f.targetName] {
			t.Warn("%q links to %q, which is not uploaded; to upload it, add the link with %s", f.name, f.linkText, t.IncludeName)
		}
	}
	return nil
}

// followedLinksNote returns a line that names the links whose targets are uploaded, or "".
func (t *tree) followedLinksNote() string {
	if len(t.followed) == 0 {
		return ""
	}
	return fmt.Sprintf("copied    %s (links out of the project)", shortList(t.followed))
}

// sharedLinksNote returns a line that names the links to shared storage, or "".
func (t *tree) sharedLinksNote() string {
	if len(t.sharedLinks) == 0 {
		return ""
	}
	return fmt.Sprintf("linked    %s (on the nodes; upload with %s)", shortList(t.sharedLinks), t.IncludeName)
}
