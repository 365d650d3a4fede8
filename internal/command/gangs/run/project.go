package run

import (
	"context"
	"errors"
	"fmt"
	"os"

	"github.com/gangd/gangd/internal/command/internal/project"
	"github.com/gangd/gangd/internal/command/internal/upload"
	"github.com/gangd/gangd/internal/credential"
)

var errHomeProject = errors.New("the current directory is a home directory, or contains one, so nothing was uploaded.\n" +
	"Change to the project's directory, pass -project= to upload nothing, or pass -project . to upload it anyway")

// packProject returns the project's archive, which has no parts if there is nothing to upload.
func (cmd *Command) packProject(ctx context.Context, uploads *upload.Uploader, argv []string) (project.Archive, error) {
	dir := cmd.options.Project
	if !cmd.hasProject() {
		return project.Archive{}, nil
	}
	if !cmd.options.HasExplicitProject() && project.ContainsHome(dir, cmd.status.Getenv) {
		return project.Archive{}, errHomeProject
	}
	archive, err := project.Pack(ctx, dir, project.Options{
		Include:     cmd.options.Include,
		IncludeName: "-include",
		Getenv:      cmd.status.Getenv,
		Finder:      upload.CredentialFinder(ctx, cmd.status),
		Warn:        cmd.status.Warn,
		Stored:      uploads.Has,
		CacheDir:    upload.ProjectCacheDir(cmd.status),
	})
	if err != nil {
		return project.Archive{}, fmt.Errorf("cannot upload the project: %w", err)
	}
	err = credential.Refusal("the project", archive.Credentials,
		"To leave it out, list it in .gitignore."+cmd.ignoreException(),
		"To give the program a secret, ignore the file, export the value, and pass -secret-env NAME.",
		"To upload it anyway, pass -include FILE. It is then stored as long as the run.")
	if err == nil {
		err = archive.CheckArguments(argv, cmd.output)
	}
	if err != nil {
		archive.Close()
		return project.Archive{}, err
	}
	return archive, nil
}

// ignoreException completes the advice to ignore a file, which -include overrides.
func (cmd *Command) ignoreException() string {
	if len(cmd.options.Include) == 0 {
		return ""
	}
	return " Below an -include, move it instead, or behind a link use the target's .gitignore."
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
