package command

import (
	"bufio"
	"context"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"regexp"
	"strings"

	"github.com/gangd/gangd/internal/command/project"
)

var errNotUploaded = errors.New("nothing was uploaded; change to the project's directory, or pass -project= to upload nothing")

// packProject returns the parts of the project's archive, or none if there is nothing to upload.
func (r *runner) packProject(ctx context.Context) ([][]byte, error) {
	dir := r.options.Project
	if !hasFiles(dir) {
		return nil, nil
	}
	if containsHome(dir, r.status.getenv("HOME")) {
		r.warn("the project is your whole home directory, including any keys and credentials in it")
		if !r.confirm(ctx, "Upload it?") {
			return nil, errNotUploaded
		}
	}
	tree, err := project.List(ctx, dir, r.warn)
	if err != nil {
		return nil, fmt.Errorf("cannot upload the project: %w", err)
	}
	for _, name := range tree.Names() {
		if holdsSecrets(name) {
			r.warn("uploading %s; if it holds secrets, list it in .gitignore, and pass them with -secret-env", name)
		}
	}
	parts, err := tree.Pack(ctx)
	if err != nil {
		return nil, fmt.Errorf("cannot upload the project: %w", err)
	}
	return parts, nil
}

func (r *runner) warn(format string, args ...any) {
	fmt.Fprintln(r.status.err, "Warning:", clean(fmt.Sprintf(format, args...)))
}

// confirm asks a person at a terminal. A script cannot answer, so it continues.
func (r *runner) confirm(ctx context.Context, question string) bool {
	if terminalFile(r.status.in) == nil {
		return true
	}
	fmt.Fprintf(r.status.err, "%s [y/N] ", question)
	answer := make(chan string, 1)
	go func() {
		line, _ := bufio.NewReader(r.status.in).ReadString('\n') // the end of input means no
		answer <- strings.ToLower(strings.TrimSpace(line))
	}()
	select {
	case text := <-answer:
		return text == "y" || text == "yes"
	case <-ctx.Done():
		return false
	}
}

// hasFiles is false for no directory and for an empty one. It leaves other errors to package project.
func hasFiles(dir string) bool {
	if dir == "" {
		return false
	}
	entries, err := os.ReadDir(dir)
	return err != nil || len(entries) > 0
}

// containsHome reports whether dir is the home directory, or one of its parents.
func containsHome(dir, home string) bool {
	info, err := os.Stat(dir)
	if err != nil || !filepath.IsAbs(home) {
		return false
	}
	for path := filepath.Clean(home); ; path = filepath.Dir(path) {
		if other, err := os.Stat(path); err == nil && os.SameFile(info, other) {
			return true
		}
		if path == filepath.Dir(path) {
			return false
		}
	}
}

var (
	dotenvName  = regexp.MustCompile(`^\.env(\..+)?$`)
	exampleName = regexp.MustCompile(`\.(example|sample|template|dist)$`)
)

// holdsSecrets matches .env and its variants, such as .env.local, but not the examples that repositories publish.
func holdsSecrets(path string) bool {
	name := filepath.Base(path)
	return dotenvName.MatchString(name) && !exampleName.MatchString(name)
}
