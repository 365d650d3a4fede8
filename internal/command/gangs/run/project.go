package run

import (
	"context"
	"errors"
	"fmt"
	"os"
	"os/user"
	"path/filepath"
	"slices"
	"strconv"
	"syscall"

	"github.com/gangd/gangd/internal/command/internal/credential"
	"github.com/gangd/gangd/internal/command/internal/project"
	"github.com/gangd/gangd/internal/command/internal/upload"
)

var errHomeProject = errors.New("the current directory is a home directory, or contains one, so nothing was uploaded.\n" +
	"Change to the project's directory, pass -project= to upload nothing, or pass -project . to upload it anyway")

// packProject returns the project's archive, which has no parts if there is nothing to upload.
func (cmd *Command) packProject(ctx context.Context, uploads *upload.Uploader) (project.Archive, error) {
	dir := cmd.options.Project
	if !cmd.hasProject() {
		return project.Archive{}, nil
	}
	if !cmd.options.HasExplicitProject() && containsHome(dir, cmd.status.Getenv) {
		return project.Archive{}, errHomeProject
	}
	archive, err := project.Pack(ctx, dir, project.Options{
		Include:  cmd.options.Include,
		Finder:   upload.CredentialFinder(ctx, cmd.status),
		Warn:     cmd.status.Warn,
		Stored:   uploads.Has,
		CacheDir: upload.ProjectCacheDir(cmd.status),
	})
	if err != nil {
		return project.Archive{}, fmt.Errorf("cannot upload the project: %w", err)
	}
	err = credential.Refusal("the project", archive.Credentials,
		"To leave it out, list it in .gitignore.",
		"To give the program a secret, ignore the file, export the value, and pass -secret-env NAME.",
		"To upload it anyway, pass -include FILE. It is then stored as long as the run.")
	if err != nil {
		archive.Close()
		return project.Archive{}, err
	}
	return archive, nil
}

// hasProject reports whether there is anything to upload. It is false without a directory, and for an empty directory
// without -include. Package project reports any error.
func (cmd *Command) hasProject() bool {
	if cmd.options.Project == "" {
		return false
	}
	entries, err := os.ReadDir(cmd.options.Project)
	return err != nil || len(entries) > 0 || len(cmd.options.Include) > 0
}

// containsHome reports whether dir is a home directory, or one of its parents. sudo changes HOME,
// so the homes of its caller and of the directory's owner count too.
func containsHome(dir string, getenv func(string) string) bool {
	info, err := os.Stat(dir)
	if err != nil {
		return false
	}
	homes := []string{getenv("HOME")}
	ownerID := strconv.Itoa(int(info.Sys().(*syscall.Stat_t).Uid))
	for _, id := range []string{ownerID, getenv("SUDO_UID")} {
		if account, err := user.LookupId(id); err == nil {
			homes = append(homes, account.HomeDir)
		}
	}
	return slices.ContainsFunc(homes, func(home string) bool { return isAtOrBelow(home, info) })
}

// isAtOrBelow reports whether path is dir or is inside it. It follows links, so /home/first is below /data if it links
// to /data/first.
func isAtOrBelow(path string, dir os.FileInfo) bool {
	if !filepath.IsAbs(path) {
		return false
	}
	for ; ; path = filepath.Dir(path) {
		if info, err := os.Stat(path); err == nil && os.SameFile(info, dir) {
			return true
		}
		if target, err := filepath.EvalSymlinks(path); err == nil && target != path && isAtOrBelow(target, dir) {
			return true
		}
		if path == filepath.Dir(path) {
			return false
		}
	}
}
