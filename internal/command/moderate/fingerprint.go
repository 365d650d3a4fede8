package moderate

import (
	"context"
	"flag"
	"fmt"
	"os"
	"path/filepath"

	"github.com/gangd/gangd/internal/command/internal/cmdline"
	"github.com/gangd/gangd/internal/command/internal/exit"
	"github.com/gangd/gangd/internal/command/internal/terminal"
	"github.com/gangd/gangd/internal/video/moderation"
)

// FingerprintCommand implements "gangd fingerprint".
type FingerprintCommand struct{}

// Describe returns the command's name and help text.
func (*FingerprintCommand) Describe() cmdline.Description {
	return cmdline.Description{
		Name:      "fingerprint",
		Arguments: " CATEGORY IMAGE...",
		Synopsis:  "Compute image fingerprints for a moderation blocklist",
		Text: "Prints a perceptual hash and a rejection category for each JPEG, PNG, WebP or GIF\n" +
			"image. Append the output to the file named by `images` in the moderation policy.\n" +
			"Does not require an agent.\n\n" +
			"  gangd fingerprint violence reported/*.jpg >>images.txt",
	}
}

// Flags declares the command's options.
func (*FingerprintCommand) Flags(*terminal.Terminal, *flag.FlagSet) {}

// Run executes the command, and returns its exit code.
func (cmd *FingerprintCommand) Run(ctx context.Context, t *terminal.Terminal, args []string) int {
	if len(args) < 2 {
		return cmdline.UsageError(t, "fingerprint takes a category and at least one image")
	}
	code := exit.OK
	for _, path := range args[1:] {
		known, err := fingerprint(ctx, args[0], path)
		if err != nil {
			code = cmdline.Fail(ctx, t, err)
			continue
		}
		fmt.Fprintf(t.Out, "%s # %q\n", known, filepath.Base(path))
	}
	return code
}

func fingerprint(ctx context.Context, category, path string) (moderation.Known, error) {
	f, err := os.Open(path)
	if err != nil {
		return moderation.Known{}, err // the error already names the file
	}
	defer f.Close()
	p, err := moderation.ReadNormalized(ctx, f)
	if err != nil {
		return moderation.Known{}, fmt.Errorf("%s: %w", path, err)
	}
	known, err := p.Known(category)
	if err != nil {
		return moderation.Known{}, fmt.Errorf("%s: %w", path, err)
	}
	return known, nil
}
