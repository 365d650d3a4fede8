package devcluster

import (
	"bufio"
	"context"
	"io"
	"os"
	"regexp"
	"strings"
	"time"
)

const logPollInterval = 250 * time.Millisecond

// reloadMessage matches what the agent logs about a reload.
var reloadMessage = regexp.MustCompile(`reloaded the configuration|reload failed|changed settings need a restart`)

// followReloads copies the reload entries of the agent's log to out until ctx ends, and returns the cause. It polls
// the file because, with a pipe, a paused terminal would block the agent.
func followReloads(ctx context.Context, path string, out io.Writer) error {
	log, err := os.Open(path)
	if err != nil {
		return err
	}
	defer log.Close()
	filter := reloadFilter{log: bufio.NewReader(log)}
	for {
		select {
		case <-ctx.Done():
			return context.Cause(ctx)
		case <-time.After(logPollInterval):
			filter.copyTo(out)
		}
	}
}

// reloadFilter selects the reload entries of a growing log.
type reloadFilter struct {
	log      *bufio.Reader
	line     string // the part of the current line that was read so far
	selected bool
}

// copyTo reads to the log's current end. Indented lines continue an entry.
func (f *reloadFilter) copyTo(out io.Writer) {
	for {
		text, err := f.log.ReadString('\n')
		f.line += text
		if err != nil {
			return
		}
		if !strings.HasPrefix(f.line, " ") {
			f.selected = reloadMessage.MatchString(f.line)
		}
		if f.selected {
			_, _ = io.WriteString(out, f.line) // if this fails, the line is still in the log file
		}
		f.line = ""
	}
}
