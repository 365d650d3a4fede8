package logstream

import (
	"archive/tar"
	"bytes"
	"context"
	"errors"
	"fmt"
	"io"
	"path"
	"regexp"
	"slices"
	"strings"
	"time"

	"github.com/gangd/gangd/gangd/client"
	"github.com/gangd/gangd/internal/command/internal/display"
	"github.com/gangd/gangd/internal/retry"
)

const (
	// hintTimeout limits how long the search for a hint delays the report of a failure.
	hintTimeout = 5 * time.Second
	// uploadPollInterval is the pause between two listings of an output that the nodes are still uploading.
	uploadPollInterval = 200 * time.Millisecond
	// maxSearchBytes limits the archives that are downloaded only to list their files.
	maxSearchBytes = 16 << 20
)

var (
	// notFound matches the usual reports of a missing file, from the C library, Python and the frameworks.
	notFound = regexp.MustCompile(`(?i)no such file|not ?found|does not exist`)
	// checkpointPath matches a path in $GANGD_CHECKPOINT_DIR, and captures the part below that directory. Its parent
	// is a fixed path if the keeper can mount it, and is otherwise named after a rank.
	checkpointPath = regexp.MustCompile(`(?:/run/gangd-rank|\brank-\d+)/checkpoint/([^\s'":;,()]+)`)

	errTooLarge = errors.New("the checkpoint directories are too large to search")
)

// FailureHint explains a gang that failed because a member read a file that only another member's checkpoint directory
// has. It returns "" for any other gang.
func FailureHint(ctx context.Context, c *client.Client, g client.Gang) string {
	attempt := g.EndedAttempt()
	if g.State != client.Failed || attempt == nil || len(attempt.Members) < 2 || g.Spec == nil || g.Spec.Checkpoint == nil {
		return ""
	}
	ctx, cancel := context.WithTimeout(ctx, hintTimeout)
	defer cancel()
	failure, err := c.Failure(ctx, g.ID, attempt.N)
	if err != nil {
		return ""
	}
	missing := missingCheckpointFiles(failure)
	if len(missing) == 0 {
		return ""
	}
	written, err := writtenCheckpointFiles(ctx, c, g.ID, attempt.N)
	if err != nil { // the file may also exist nowhere
		return separateDirectoriesHint(missing[0] + " may be on another node")
	}
	for _, name := range missing {
		if slices.ContainsFunc(written, func(file string) bool { return strings.HasPrefix(file+"/", name+"/") }) {
			return separateDirectoriesHint(name + " is on another node")
		}
	}
	return ""
}

func separateDirectoriesHint(finding string) string {
	return fmt.Sprintf("%s: nodes do not share $GANGD_CHECKPOINT_DIR while the program runs.\n"+
		"Load a save only when the program starts, because every node gets all files at a restart.\n"+
		"Or run on one node, or ask an operator for a template with a shared checkpoint_dir.", display.Clean(finding))
}

// missingCheckpointFiles returns the paths in the checkpoint directory that a failure reports as missing.
func missingCheckpointFiles(failure client.RankFailure) []string {
	// Without a traceback, the lines are merely the end of the log. The program has then survived all but the last.
	lines := []string{failure.Message}
	if len(failure.Traceback) > 0 && strings.Contains(failure.Traceback[0], "Traceback (most recent call last)") {
		lines = failure.Traceback
	}
	var names []string
	for _, line := range lines {
		if !notFound.MatchString(line) {
			continue
		}
		for _, match := range checkpointPath.FindAllStringSubmatch(line, -1) {
			names = append(names, path.Clean(strings.TrimSuffix(match[1], ".")))
		}
	}
	return names
}

// writtenCheckpointFiles lists what all members left in their checkpoint directories in a failed attempt.
func writtenCheckpointFiles(ctx context.Context, c *client.Client, id string, attempt int) ([]string, error) {
	listing, err := c.Output(ctx, id, attempt)
	for err == nil && listing.UploadingUntil != 0 {
		if err := retry.Sleep(ctx, uploadPollInterval); err != nil {
			return nil, err
		}
		listing, err = c.Output(ctx, id, attempt)
	}
	if err != nil {
		return nil, err
	}
	var names []string
	budget := int64(maxSearchBytes)
	for _, part := range listing.Parts {
		if !part.Checkpoint {
			continue
		}
		if part.File != "" {
			names = append(names, part.File)
			continue
		}
		budget -= part.Bytes
		if budget < 0 {
			return nil, errTooLarge
		}
		archived, err := listArchive(ctx, c, id, part)
		if err != nil {
			return nil, err
		}
		names = append(names, archived...)
	}
	// What a stored checkpoint has may be missing from the partial output.
	saved, err := c.CheckpointFiles(ctx, id)
	if err != nil && client.ErrorCode(err) != client.CodeNoArtifact {
		return nil, err
	}
	for _, file := range saved.Files {
		names = append(names, file.Path)
	}
	return names, nil
}

// listArchive downloads a part of an output, and returns the paths in it.
func listArchive(ctx context.Context, c *client.Client, id string, part client.OutputPart) ([]string, error) {
	var content bytes.Buffer
	if err := c.DownloadOutputPart(ctx, id, part, &content); err != nil {
		return nil, err
	}
	var names []string
	for archive := tar.NewReader(&content); ; {
		header, err := archive.Next()
		if errors.Is(err, io.EOF) {
			return names, nil
		}
		if err != nil {
			return nil, err
		}
		names = append(names, path.Clean(header.Name))
	}
}
