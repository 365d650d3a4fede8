package upload

import (
	"context"
	"errors"
	"os"
	"slices"
	"strings"

	"github.com/gangd/gangd/internal/command/internal/connect"
	"github.com/gangd/gangd/internal/command/internal/project"
	"github.com/gangd/gangd/internal/command/internal/terminal"
	"github.com/gangd/gangd/internal/credential"
)

// CredentialFinder returns a Finder that also recognizes the caller's own token, in a file of any name.
func CredentialFinder(ctx context.Context, t *terminal.Terminal) *credential.Finder {
	inUse, _ := connect.Token(t)                           // connecting reports an unusable token
	inFile, _ := os.ReadFile(t.Getenv("GANGD_TOKEN_FILE")) // the file's token differs from inUse if GANGD_TOKEN is set
	tokens := []string{inUse, strings.TrimSpace(string(inFile))}
	if dev, err := connect.DefaultDevCredentials(ctx, t); err == nil {
		tokens = append(tokens, dev.GangdToken)
	}
	return credential.NewFinder(tokens, project.NewIndex(ctx).Tracks)
}

// refuseCredentials returns an error that names every credential in a gang file's directories and projects.
func (l *LocalFiles) refuseCredentials(isNomadJob bool) error {
	prefix := ""
	if isNomadJob {
		prefix = "the meta key gangd_"
	}
	useSecret := "To give the program a secret, leave the file out, and pass the value with " + prefix + "secret_env."
	return errors.Join(
		credential.Refusal("the project", l.withoutNamed(l.projectCredentials),
			"To leave it out, list it in .gitignore.",
			useSecret,
			"To upload it anyway, list it in "+prefix+"include. It is then stored as long as the run."),
		credential.Refusal("a directory in "+prefix+"files", l.withoutNamed(l.dirCredentials),
			"To leave it out, move it, or upload the directory as a project and list the file in .gitignore.",
			useSecret,
			"To upload it anyway, list the file itself in "+prefix+"files. It is then stored as long as the run."),
	)
}

// withoutNamed returns the findings without duplicates, and without the files that a files attribute lists
// individually.
func (l *LocalFiles) withoutNamed(findings []credential.Finding) []credential.Finding {
	var remaining []credential.Finding
	for _, found := range findings {
		info, err := os.Stat(found.Path)
		isNamed := err == nil && slices.ContainsFunc(l.named, func(named os.FileInfo) bool { return os.SameFile(named, info) })
		if !isNamed && !slices.Contains(remaining, found) {
			remaining = append(remaining, found)
		}
	}
	return remaining
}
