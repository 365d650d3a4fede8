package logstream

import (
	"context"
	"fmt"
	"strings"

	"github.com/gangd/gangd/gangd/client"
	"github.com/gangd/gangd/internal/command/internal/display"
	"github.com/gangd/gangd/internal/command/internal/terminal"
)

// FormatFailure formats a rank's failure with its traceback.
func FormatFailure(id string, f client.RankFailure) string {
	heading := strings.TrimSpace(fmt.Sprintf("Attempt %d of %s failed, starting with rank %d: %s", f.Attempt, id, f.Rank, f.Message))
	return strings.ReplaceAll(display.CleanLines(strings.Join(append([]string{heading}, f.Traceback...), "\n")), "\n", "\n  ")
}

// FailureFormat renders the failure of a gang's attempt.
type FailureFormat func(id string, f client.RankFailure) string

// ShowTraceback prints a section with a gang's last failure, if it has one.
func ShowTraceback(ctx context.Context, t *terminal.Terminal, c *client.Client, g client.Gang, format FailureFormat) {
	if text := Traceback(ctx, c, g, format); text != "" {
		t.Section("Last failure", text)
	}
}

// HasFailed reports whether a gang has ended in failure, or is being retried.
func HasFailed(g client.Gang) bool {
	return g.State == client.Failed || g.Failures > 0 && !g.State.Terminal()
}

// Traceback returns the first failure of a gang's last finished attempt. It returns "" on an error, because the
// traceback is optional.
func Traceback(ctx context.Context, c *client.Client, g client.Gang, format FailureFormat) string {
	if !HasFailed(g) {
		return ""
	}
	if n := len(g.Attempts); !g.State.Terminal() && n > 0 && g.Attempts[n-1].Failure == "node_lost" {
		return "" // no rank is at fault, and the request would wait for the lost node's logs
	}
	if f, err := c.Failure(ctx, g.ID, 0); err == nil && len(f.Traceback) > 0 {
		return format(g.ID, f)
	}
	return ""
}
