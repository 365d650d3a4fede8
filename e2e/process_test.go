package e2e

import (
	"bytes"
	"os"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"syscall"
	"testing"

	"github.com/gangd/gangd/internal/gang/ganginfo"
)

// process is a process listed in /proc.
type process struct {
	pid     int
	parent  int
	cmdline string
	env     []string
}

// processes lists all other processes. It omits those that exit during the scan.
func processes() []process {
	dirs, _ := filepath.Glob("/proc/[0-9]*")
	var out []process
	for _, d := range dirs {
		pid, err := strconv.Atoi(filepath.Base(d))
		if err != nil || pid == os.Getpid() {
			continue
		}
		cmdline, err := os.ReadFile(d + "/cmdline")
		if err != nil || len(cmdline) == 0 {
			continue // a kernel thread, or a zombie
		}
		env, _ := os.ReadFile(d + "/environ")
		parent := parentOf(d)
		if parent == 0 {
			continue // the process has just exited, or is init
		}
		out = append(out, process{pid, parent, strings.ReplaceAll(strings.TrimRight(string(cmdline), "\x00"), "\x00", " "), strings.Split(string(env), "\x00")})
	}
	return out
}

// parentOf returns the parent's PID for a process directory in /proc, or 0 if the process has exited.
func parentOf(dir string) int {
	stat, _ := os.ReadFile(dir + "/stat")
	// The command, in parentheses, may contain any character.
	fields := strings.Fields(string(stat[bytes.LastIndexByte(stat, ')')+1:]))
	if len(fields) < 2 {
		return 0
	}
	pid, _ := strconv.Atoi(fields[1])
	return pid
}

// getenv returns a variable from the process's initial environment.
func (p process) getenv(name string) string {
	for _, kv := range p.env {
		if value, has := strings.CutPrefix(kv, name+"="); has {
			return value
		}
	}
	return ""
}

func (p process) kill(t testing.TB) {
	t.Helper()
	must(t, syscall.Kill(p.pid, syscall.SIGKILL))
}

// allRanks lists the runner processes of the cluster, without their children.
func (c *testCluster) allRanks() []process {
	ranks := make(map[int]process)
	for _, p := range processes() {
		if p.getenv("GANGD_LANE") != "" && strings.Contains(p.getenv("GANGD_RUNNER_SOCKET"), c.dir) {
			ranks[p.pid] = p
		}
	}
	var out []process
	for _, p := range ranks {
		if _, child := ranks[p.parent]; !child {
			out = append(out, p)
		}
	}
	return out
}

// ranks lists the runner processes of a gang's current placement, in rank order.
func (c *testCluster) ranks(s ganginfo.Status) []process {
	all := c.allRanks()
	var out []process
	for _, m := range s.Members {
		var memberRanks []process
		for _, p := range all {
			if p.getenv("GANGD_LANE") == string(m.Lane) {
				memberRanks = append(memberRanks, p)
			}
		}
		slices.SortFunc(memberRanks, func(a, b process) int { return localRank(a) - localRank(b) })
		out = append(out, memberRanks...)
	}
	return out
}

func localRank(p process) int {
	n, _ := strconv.Atoi(p.getenv("LOCAL_RANK"))
	return n
}

// keepers lists the keeper processes of the cluster.
func (c *testCluster) keepers() []process {
	var out []process
	for _, p := range processes() {
		if strings.Contains(p.cmdline, "keeper") && strings.Contains(p.cmdline, c.dir) {
			out = append(out, p)
		}
	}
	return out
}
