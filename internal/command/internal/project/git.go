package project

import (
	"context"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
)

// repositoryVariable matches what git sets for hooks. It would select the wrong repository.
var repositoryVariable = regexp.MustCompile(`^GIT_(DIR|WORK_TREE|INDEX_FILE|COMMON_DIR)=`)

// repository applies git's ignore rules to a directory.
type repository struct {
	dir string
	// gitDir and workTree are set if they are not those that git would find from dir.
	gitDir, workTree string
	// temp is a temporary directory, or "".
	temp string
}

func openRepository(ctx context.Context, dir string) (repository, error) {
	if repositoryRoot(dir) != "" {
		return repository{dir: dir}, nil
	}
	return openAlone(ctx, dir)
}

// openAlone makes dir the work tree of an empty temporary repository, because git applies ignore files only inside one.
func openAlone(ctx context.Context, dir string) (repository, error) {
	empty, err := os.MkdirTemp("", "gangd-git-")
	if err != nil {
		return repository{}, err
	}
	r := repository{dir: dir, gitDir: filepath.Join(empty, ".git"), workTree: dir, temp: empty}
	if _, err := git(ctx, empty, "", "init", "--quiet", "--template="); err != nil {
		r.close()
		return repository{}, err
	}
	return r, nil
}

// openLinkedDirectory is like openRepository, for the target of a link. If the target's repository ignores all of it,
// only the rules inside the target apply.
func openLinkedDirectory(ctx context.Context, dir string) (repository, error) {
	root := repositoryRoot(dir)
	if root == "" {
		return openAlone(ctx, dir)
	}
	name, _ := below(root, dir)
	ignored, err := repository{dir: root}.ignored(ctx, []string{name})
	if ignored[name] && name != "." {
		return openAlone(ctx, dir)
	}
	return repository{dir: dir}, err
}

// openShadow returns a repository that stands for the directory top, and has the ignore rules of its subdirectory sub.
// git refuses names that lead through a link, so the work tree is a temporary one that holds only those rules.
func openShadow(ctx context.Context, top, sub string) (repository, error) {
	r, err := openAlone(ctx, top)
	if err != nil {
		return repository{}, err
	}
	root := top
	if found := repositoryRoot(top); found != "" {
		root = found
		r.gitDir = filepath.Join(root, ".git")
	}
	prefix, _ := below(root, top)
	r.workTree = filepath.Join(r.temp, "tree")
	r.dir = filepath.Join(r.workTree, prefix)
	err = os.MkdirAll(filepath.Join(r.dir, sub), 0o700)
	for dir := filepath.Join(prefix, sub); err == nil; dir = filepath.Dir(dir) {
		if rules, readErr := os.ReadFile(filepath.Join(root, dir, ".gitignore")); readErr == nil {
			err = os.WriteFile(filepath.Join(r.workTree, dir, ".gitignore"), rules, 0o600)
		}
		if dir == "." {
			break
		}
	}
	if err != nil {
		r.close()
	}
	return r, err
}

func (r repository) close() { _ = os.RemoveAll(r.temp) }

// runForNames runs a command whose input and output are names that end in NUL.
func (r repository) runForNames(ctx context.Context, input string, args ...string) ([]string, error) {
	if r.gitDir != "" {
		args = append([]string{"--git-dir", r.gitDir, "--work-tree", r.workTree}, args...)
	}
	out, err := git(ctx, r.dir, input, args...)
	return strings.FieldsFunc(out, func(r rune) bool { return r == 0 }), err
}

// unignored returns the sorted names that git tracks or would add. A nested repository is one name.
func (r repository) unignored(ctx context.Context) ([]string, error) {
	names, err := r.runForNames(ctx, "", "ls-files", "-z", "--cached", "--others", "--exclude-standard")
	slices.Sort(names)
	return slices.Compact(names), err // a file with a merge conflict is listed for each stage
}

// ignored returns the names that an ignore rule excludes.
func (r repository) ignored(ctx context.Context, names []string) (map[string]bool, error) {
	var input strings.Builder
	for _, name := range names {
		input.WriteString("./" + name + "\x00") // git gives a leading colon a special meaning
	}
	matches, err := r.runForNames(ctx, input.String(), "check-ignore", "-z", "--stdin", "--no-index")
	if exit, failed := errors.AsType[*exec.ExitError](err); failed && exit.ExitCode() == 1 { // none is ignored
		return nil, nil
	}
	ignored := make(map[string]bool)
	for _, name := range matches {
		ignored[filepath.Clean(name)] = true
	}
	return ignored, err
}

func isRepository(dir string) bool {
	_, err := os.Lstat(filepath.Join(dir, ".git"))
	return err == nil
}

// repositoryRoot returns the top of the repository that contains dir, or "".
func repositoryRoot(dir string) string {
	for !isRepository(dir) {
		if dir == filepath.Dir(dir) {
			return ""
		}
		dir = filepath.Dir(dir)
	}
	return dir
}

// git runs a git command. It also fails on a warning, because git only warns about an unreadable directory or ignore
// file.
func git(ctx context.Context, dir, input string, args ...string) (string, error) {
	var stderr strings.Builder
	cmd := exec.CommandContext(ctx, "git", args...)
	cmd.Dir = dir
	cmd.Stderr = &stderr
	cmd.Stdin = strings.NewReader(input)
	cmd.Env = append(slices.DeleteFunc(cmd.Environ(), repositoryVariable.MatchString), "LC_ALL=C", "GIT_DISCOVERY_ACROSS_FILESYSTEM=1")
	out, err := cmd.Output()
	if text := strings.TrimSpace(stderr.String()); strings.Contains(text, "warning: ") || err != nil && text != "" {
		return "", fmt.Errorf("git cannot tell which files in %s are ignored: %s", dir, text)
	} else if err != nil {
		return "", fmt.Errorf("git is required to leave out ignored files, so install it: %w", err)
	}
	return string(out), nil
}
