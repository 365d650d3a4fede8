package devcluster

import (
	"cmp"
	"context"
	_ "embed"
	"errors"
	"io"
	"os"
	"path/filepath"
	"strings"

	"github.com/gangd/gangd/jobspecs"
)

// classifierJob is the ID of the job in jobspecs/moderation.
const classifierJob = "gangd-moderation"

//go:embed classifier.sh
var classifierScript []byte

// prepareClassifier installs what the classifier's job needs, and adds it to the agent's configuration.
func (c *Cluster) prepareClassifier(ctx context.Context, dir *workdir, progress io.Writer) error {
	config := filepath.Join(dir.path, "classifier.hcl")
	c.options.Configs = append([]string{config}, c.options.Configs...)
	err := errors.Join(os.CopyFS(dir.path, jobspecs.Moderation),
		os.WriteFile(filepath.Join(dir.path, "classifier.sh"), classifierScript, 0o700),
		os.WriteFile(config, []byte("videos {\n  classifier { service = \"gangd-moderation\" }\n}\n"), 0o600))
	if path := c.options.ClassifierModels; path != "" {
		models, readErr := os.ReadFile(path)
		err = errors.Join(err, readErr, os.WriteFile(filepath.Join(dir.path, "moderation", "models.toml"), models, 0o600))
	}
	if err != nil {
		return err
	}
	return dir.runClassifierScript(ctx, progress, "prepare")
}

// runClassifierScript runs a step of classifier.sh.
func (w *workdir) runClassifierScript(ctx context.Context, progress io.Writer, verb string, args ...string) error {
	var message strings.Builder
	cmd := w.script(ctx, "classifier.sh", verb, args...)
	cmd.Stdout = progress
	cmd.Stderr = &message
	if err := cmd.Run(); err != nil {
		return errors.New(cmp.Or(strings.TrimSpace(message.String()), "set up the classifier: "+err.Error()))
	}
	return nil
}
