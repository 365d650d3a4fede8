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
	// tempRepo is an empty temporary repository. It is used if dir is not in a repository, because git applies ignore
	// files only inside one.
	tempRepo string
}

func openRepository(ctx context.Context, dir string) (repository, error) {
	if inRepository(dir) {
		return repository{dir: dir}, nil
	}
	empty, err := os.MkdirTemp("", "gangd-git-")
	if err != nil {
		return repository{}, err
	}
	r := repository{dir: dir, tempRepo: empty}
	if _, err := git(ctx, empty, "", "init", "--quiet", "--template="); err != nil {
		r.close()
		return repository{}, err
	}
	return r, nil
}

func (r repository) close() { _ = os.RemoveAll(r.tempRepo) }

// runForNames runs a command whose input and output are names that end in NUL.
func (r repository) runForNames(ctx context.Context, input string, args ...string) ([]string, error) {
	if r.tempRepo != "" {
		args = append([]string{"--git-dir", filepath.Join(r.tempRepo, ".git"), "--work-tree", "."}, args...)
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

func inRepository(dir string) bool {
	return isRepository(dir) || dir != filepath.Dir(dir) && inRepository(filepath.Dir(dir))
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
