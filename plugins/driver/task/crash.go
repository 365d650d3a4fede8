package task

import (
	"bufio"
	"fmt"
	"io"
	"io/fs"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strings"

	"github.com/gangd/gangd/plugins/driver/keeper/machine"
	"github.com/gangd/gangd/plugins/driver/lane"
)

const (
	// A crash report has the last lines of the keeper's log, and then the start of
	// the stack trace, in which the crashing goroutine comes first.
	crashContextBytes = 16 << 10
	crashTraceBytes   = 240 << 10
	// maxCrashReports limits the crash reports of a node, whose state_dir is usually in memory.
	maxCrashReports = 16
	// maxCrashCauseBytes leaves space for the report's path in the part of a task event that the leader keeps.
	maxCrashCauseBytes = 120
)

var (
	// crashCause matches the first line that the Go runtime prints for a panic, a fatal error or a fatal signal.
	crashCause = regexp.MustCompile(`^(panic|fatal error|SIG[A-Z]+): `)
	// logEntry matches the start of a message of the keeper itself.
	logEntry = regexp.MustCompile(`^\d{4}-\d\d-\d\dT\S+ \[[A-Z]+\] `)
)

// reportCrash reports whether the dead keeper of a lane has crashed. If so, it saves the
// stack trace outside the lane's directory, and returns a message for the gang's status.
//
// It reads the keeper's log, which is its standard error. A file of debug.SetCrashOutput
// would lack the cause of a fatal error, such as "concurrent map writes".
func reportCrash(dir lane.Dir) (message string, crashed bool) {
	log, err := os.Open(dir.KeeperLog())
	if err != nil {
		return "", false
	}
	defer log.Close()
	cause, offset := findCrash(log)
	if cause == "" {
		return "", false
	}
	message = "keeper crashed: " + machine.Clip(cause, maxCrashCauseBytes)

	before := min(offset, crashContextBytes)
	report := io.NewSectionReader(log, offset-before, before+crashTraceBytes)
	stateDir := filepath.Dir(string(dir))
	path := filepath.Join(stateDir, crashReportName(dir.Name()))
	pruneCrashReports(stateDir, path)
	if err := writeCrashReport(path, report); err != nil {
		return fmt.Sprintf("%s; failed to save the stack trace: %v", message, err), true
	}
	return fmt.Sprintf("%s; the stack trace is in %s on the node", message, path), true
}

func crashReportName(laneName string) string { return "crash-" + laneName + ".log" }

// findCrash returns the first line of a crash and its offset in the log, or "" if there is none.
//
// A crash follows the keeper's last message. An earlier match is part of a message: a keeper of release
// 0.5 does not indent the lines that it quotes from a program, which may be another tenant's.
func findCrash(log io.Reader) (cause string, offset int64) {
	lines := bufio.NewReader(log)
	var position int64
	for {
		line, err := lines.ReadString('\n')
		switch {
		case logEntry.MatchString(line):
			cause = ""
		case cause == "" && crashCause.MatchString(line):
			cause = strings.TrimSpace(line)
			offset = position
		}
		if err != nil {
			return cause, offset
		}
		position += int64(len(line))
	}
}

// writeCrashReport writes a report that tenants cannot read, because it may quote their names and output.
func writeCrashReport(path string, report io.Reader) error {
	content, err := io.ReadAll(report)
	if err != nil {
		return err
	}
	return os.WriteFile(path, content, 0o600)
}

// pruneCrashReports deletes the oldest reports, so that the one at next fits within maxCrashReports.
func pruneCrashReports(stateDir, next string) {
	names, _ := fs.Glob(os.DirFS(stateDir), crashReportName("*")) // the pattern is valid
	var others []fs.FileInfo
	for _, name := range names {
		info, err := os.Stat(filepath.Join(stateDir, name))
		if err == nil && name != filepath.Base(next) {
			others = append(others, info)
		}
	}
	slices.SortFunc(others, func(a, b fs.FileInfo) int { return b.ModTime().Compare(a.ModTime()) })
	for _, old := range others[min(len(others), maxCrashReports-1):] {
		_ = os.Remove(filepath.Join(stateDir, old.Name())) // the next crash tries again
	}
}
