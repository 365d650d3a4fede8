package spot

import (
	"context"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"os"
	"strings"
	"time"

	"github.com/gangd/gangd/internal/timespan"
)

// file is a Source that reports a notice while the file at this path exists. The file's first word is when the node
// will be gone: either a time in RFC 3339 format, or a duration (2m) after the file was written. The default is
// shortNotice. The rest of the first line is the reason.
type file string

func (f file) poll(_ context.Context, _ time.Time) (Notice, error) {
	opened, err := os.Open(string(f))
	if errors.Is(err, fs.ErrNotExist) {
		return Notice{}, nil
	}
	if err != nil {
		return Notice{}, fmt.Errorf("read the notice: %w", err)
	}
	defer opened.Close()
	info, err := opened.Stat()
	if err != nil {
		return Notice{}, fmt.Errorf("read the notice: %w", err)
	}
	content, err := io.ReadAll(io.LimitReader(opened, maxResponseBytes))
	if err != nil {
		return Notice{}, fmt.Errorf("read the notice: %w", err)
	}
	line, _, _ := strings.Cut(string(content), "\n")
	when, reason, _ := strings.Cut(strings.TrimSpace(line), " ")
	n := Notice{GoneAt: info.ModTime().Add(shortNotice), Reason: strings.TrimSpace(reason)}
	if n.Reason == "" {
		n.Reason = "as " + string(f) + " says"
	}
	if when == "" {
		return n, nil
	}
	if after, err := timespan.Parse(when); err == nil {
		n.GoneAt = info.ModTime().Add(after)
		return n, nil
	}
	n.GoneAt, err = time.Parse(time.RFC3339, when)
	if err != nil {
		return Notice{}, fmt.Errorf("notice %s: %.200q must be a timestamp such as 2026-12-24T22:00:00Z or a duration such as 2m", string(f), when)
	}
	return n, nil
}
