package process

import (
	"bufio"
	"bytes"
	"encoding/json"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"runtime"
	"slices"
	"strconv"
	"strings"
	"syscall"
	"testing"
	"time"

	"golang.org/x/sys/unix"

	"github.com/gangd/gangd/plugins/driver/cgroup"
)

// TestMain lets the test binary act as a process with a spawner. That must be a separate process, because a process
// can have only one spawner, which reaps all of its descendants.
func TestMain(m *testing.M) {
	if len(os.Args) == 3 && os.Args[1] == "spawner" {
		os.Exit(runSpawner(os.Args[2]))
	}
	os.Exit(m.Run())
}

// request is the input of a spawner process.
type request struct {
	Group    string // the name of the lane's cgroup; "" for none
	Commands []Command
	// Hide maps the index of a command to the directories that are hidden before it starts.
	Hide map[int][]string
}

// response is the line of JSON that a spawner process prints. It is the only output for commands that cannot start.
type response struct {
	Group  cgroup.Group
	PIDs   []int
	OOM    []string // the oom_score_adj of each command, right after its start
	Own    string   // the cgroups of the spawner process
	Errors []string
}

func start(s *Spawner, c Command) (*Child, error) {
	prepared, err := s.Prepare(c)
	if err != nil {
		return nil, err
	}
	return prepared.Start(os.Stdout, os.Stderr)
}

// runSpawner starts the commands, prints the response, and exits after the commands do.
func runSpawner(encoded string) int {
	runtime.GOMAXPROCS(1) // so that goroutines are scheduled on the main thread
	var r request
	var resp response
	err := json.Unmarshal([]byte(encoded), &r)
	if err == nil && r.Group != "" {
		// The group is usable even if some cgroups are not permitted.
		resp.Group, _ = cgroup.Detect().Create(r.Group, cgroup.Limits{MemoryBytes: 256 << 20})
	}
	for resource, soft := range map[int]uint64{unix.RLIMIT_NOFILE: 1 << 10, unix.RLIMIT_MEMLOCK: 1 << 16} {
		var limit unix.Rlimit
		if err == nil {
			err = unix.Getrlimit(resource, &limit)
		}
		limit.Cur = min(limit.Cur, soft)
		if err == nil { // start with the soft limits that services get
			err = unix.Setrlimit(resource, &limit)
		}
	}
	var s *Spawner
	if err == nil {
		s, err = NewSpawner(resp.Group)
	}
	if err != nil {
		fmt.Fprintln(os.Stderr, err)
		return 1
	}
	var children []*Child
	for i, c := range r.Commands {
		for _, dir := range r.Hide[i] {
			if err := s.Hide(dir); err != nil {
				resp.Errors = append(resp.Errors, err.Error())
			}
		}
		child, err := start(s, c)
		if err != nil {
			resp.Errors = append(resp.Errors, err.Error())
			continue
		}
		adj, _ := os.ReadFile(fmt.Sprintf("/proc/%d/oom_score_adj", child.PID))
		resp.PIDs = append(resp.PIDs, child.PID)
		resp.OOM = append(resp.OOM, strings.TrimSpace(string(adj)))
		children = append(children, child)
	}
	own, err := os.ReadFile("/proc/self/cgroup")
	if err != nil {
		return 1
	}
	resp.Own = string(own)
	line, err := json.Marshal(resp)
	if err != nil {
		return 1
	}
	os.Stdout.Write(append(line, '\n'))
	for _, c := range children {
		<-c.Done()
	}
	return 0
}

// spawn starts a spawner process, and returns when it has printed its response. The caller waits for it to exit.
func spawn(t *testing.T, r request) (resp response, output func() string, cmd *exec.Cmd) {
	t.Helper()
	encoded, err := json.Marshal(r)
	if err != nil {
		t.Fatal(err)
	}
	cmd = exec.Command(os.Args[0], "spawner", string(encoded))
	cmd.Stderr = os.Stderr
	stdout, err := cmd.StdoutPipe()
	if err == nil {
		err = cmd.Start()
	}
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() {
		cmd.Process.Kill()
		cmd.Wait()
		for deadline := time.Now().Add(10 * time.Second); resp.Group.Remove() != nil && time.Now().Before(deadline); {
			time.Sleep(5 * time.Millisecond) // the kernel removes dead processes from the group with a delay
		}
	})
	reader := bufio.NewReader(stdout)
	var printed bytes.Buffer
	for { // the response is mixed with the commands' output
		line, err := reader.ReadBytes('\n')
		if err != nil {
			t.Fatalf("the spawner process sent no response: %v; its output: %s", err, printed.Bytes())
		}
		if line[0] == '{' && json.Unmarshal(line, &resp) == nil {
			break
		}
		printed.Write(line)
	}
	return resp, func() string { printed.ReadFrom(reader); return printed.String() }, cmd
}

// printAttributesScript prints the attributes of its own process.
const printAttributesScript = `
pid=$$
echo "cwd $(readlink /proc/$pid/cwd)"
echo "stdin $(readlink /proc/$pid/fd/0)"
ls /proc/$pid/fd # a pipe would be one more
echo "parent, group, session" $(cut -d' ' -f4-6 /proc/$pid/stat)
grep -E '^(Uid|Gid|Groups|CapEff|SigBlk|NoNewPrivs)' /proc/$pid/status | tr -s '\t ' ' '
grep -E '^Max (open files|locked memory)' /proc/$pid/limits | tr -s ' '
tr '\0' '\n' < /proc/$pid/environ | sed 's/^/env /'
sed 's/^/cgroup /' /proc/$pid/cgroup
`

func shellCommand(script string, user *Credential) Command {
	return Command{Path: "/bin/sh", Argv: []string{"sh", "-c", script}, Env: []string{"A=b c", "PATH=/usr/bin:/bin"}, Dir: "/usr", Credential: user}
}

// The test checks everything that Start guarantees, both for this process's user and for another user.
func TestStart_SetsProcessAttributes(t *testing.T) {
	if os.Getuid() != 0 {
		t.Skip("only root can raise limits, and start processes of another user")
	}
	for name, user := range map[string]*Credential{"own": nil, "other": {UID: 65534, GID: 65533, Groups: []int{65533, 7}}} {
		t.Run(name, func(t *testing.T) {
			c := shellCommand(printAttributesScript, user)
			c.OOMScoreAdj = 321
			resp, output, cmd := spawn(t, request{Group: fmt.Sprintf("test-%d-%s", os.Getpid(), name), Commands: []Command{c}})
			got := output()
			if len(resp.PIDs) != 1 {
				t.Fatalf("the command did not start: %v", resp.Errors)
			}
			want := []string{
				"cwd /usr", "stdin /dev/null",
				fmt.Sprintf("parent, group, session %d %d %d", cmd.Process.Pid, resp.PIDs[0], resp.PIDs[0]),
				"SigBlk: 0000000000000000", "NoNewPrivs: 0",
				wantLimit(t, "Max open files", "files", unix.RLIMIT_NOFILE, 1<<20),
				wantLimit(t, "Max locked memory", "bytes", unix.RLIMIT_MEMLOCK, unix.RLIM_INFINITY),
				"env A=b c", "env PATH=/usr/bin:/bin",
			}
			if user == nil {
				want = append(want, "Uid: 0 0 0 0", "Gid: 0 0 0 0")
			} else {
				want = append(want, "Uid: 65534 65534 65534 65534", "Gid: 65533 65533 65533 65533", "Groups: 7 65533", "CapEff: 0000000000000000")
			}
			lines := strings.Split(got, "\n")
			for i := range lines {
				lines[i] = strings.TrimSpace(lines[i])
			}
			for _, line := range append(want, wantGroups(resp.Group, lines)...) {
				if !slices.Contains(lines, line) {
					t.Errorf("the command's attributes lack %q:\n%s", line, got)
				}
			}
			if !strings.Contains(got, "stdin /dev/null\n0\n1\n2\nparent") {
				t.Errorf("the command has open descriptors other than 0, 1 and 2:\n%s", got)
			}
			if n := strings.Count(got, "\nenv "); n != 2 {
				t.Errorf("the command's environment has %d variables, want 2:\n%s", n, got)
			}
			if resp.OOM[0] != "321" {
				t.Errorf("oom_score_adj = %s, want 321", resp.OOM[0])
			}
		})
	}
}

// wantLimit returns the line of /proc/PID/limits for a limit that was raised to the requested value, or as far as
// this process may raise it.
func wantLimit(t *testing.T, name, unit string, resource int, requested uint64) string {
	t.Helper()
	status, err := os.ReadFile("/proc/self/status")
	if err != nil {
		t.Fatal(err)
	}
	_, after, _ := strings.Cut(string(status), "CapEff:")
	var capabilities uint64
	if _, err := fmt.Sscanf(after, "%x", &capabilities); err != nil {
		t.Fatal(err)
	}
	if capabilities&(1<<unix.CAP_SYS_RESOURCE) == 0 {
		var limit unix.Rlimit
		if err := unix.Getrlimit(resource, &limit); err != nil {
			t.Fatal(err)
		}
		requested = min(requested, limit.Max)
	}
	text := strconv.FormatUint(requested, 10)
	if requested == unix.RLIM_INFINITY {
		text = "unlimited"
	}
	return fmt.Sprintf("%s %s %s %s", name, text, text, unit)
}

// wantGroups returns the expected lines of /proc/PID/cgroup for a process in the group. The paths in those lines are
// suffixes of the group's directories.
func wantGroups(g cgroup.Group, lines []string) []string {
	var want []string
	for controller, dir := range map[string]string{"": g.V2, "memory": g.Memory, "pids": g.V1, "devices": g.Devices} {
		if dir == "" || controller != "" && dir == g.V2 {
			continue
		}
		line := fmt.Sprintf("cgroup of %q is not a part of %s", controller, dir)
		for _, l := range lines {
			if parts := strings.SplitN(l, ":", 3); len(parts) == 3 && parts[1] == controller && parts[2] != "/" && strings.HasSuffix(dir, parts[2]) {
				line = l
			}
		}
		want = append(want, line)
	}
	return want
}

// Every command starts in the group. Without a group, commands are in none.
func TestStart_PutsEveryCommandInTheGroup(t *testing.T) {
	name := fmt.Sprintf("test-%d-all", os.Getpid())
	const starts = 8
	resp, output, _ := spawn(t, request{Group: name, Commands: slices.Repeat([]Command{shellCommand("cat /proc/self/cgroup", nil)}, starts)})
	if resp.Group.V2 == "" && resp.Group.V1 == "" {
		t.Skip("cannot create a cgroup")
	}
	if got := strings.Count(output(), "/gangd/"+name); len(resp.PIDs) != starts || got%starts != 0 || got == 0 {
		t.Errorf("%d of %d commands started, and their output names the cgroup %d times", len(resp.PIDs), starts, got)
	}
	for line := range strings.Lines(resp.Own) {
		if strings.Contains(line, "/gangd/"+name) && !strings.HasSuffix(line, "/keeper\n") {
			t.Errorf("the spawner process is itself in the commands' cgroup: %s", line)
		}
	}
	_, output, _ = spawn(t, request{Commands: []Command{shellCommand("cat /proc/self/cgroup", nil)}})
	if strings.Contains(output(), "/gangd/"+name) {
		t.Errorf("a command without a group is in the lane's cgroup: %s", output())
	}
}

// Commands die with their parent even after a change of user.
func TestStart_CommandsDieWithTheirParent(t *testing.T) {
	commands := []Command{shellCommand("exec sleep 600", nil)}
	if os.Getuid() == 0 {
		commands = append(commands, shellCommand("exec sleep 600", &Credential{UID: 65534, GID: 65534}))
	}
	resp, _, cmd := spawn(t, request{Commands: commands})
	if len(resp.PIDs) != len(commands) {
		t.Fatalf("not all commands started: %v", resp.Errors)
	}
	var refs []Ref
	for _, pid := range resp.PIDs {
		ref, err := Find(pid)
		if err != nil || !ref.Alive() {
			t.Fatalf("process %d: %v", pid, err)
		}
		refs = append(refs, ref)
	}
	cmd.Process.Kill()
	for deadline := time.Now().Add(10 * time.Second); slices.ContainsFunc(refs, Ref.Alive); {
		if time.Now().After(deadline) {
			t.Fatalf("some of the commands %v survived their parent", refs)
		}
	}
}

func TestStart_ReportsErrors(t *testing.T) {
	resp, _, _ := spawn(t, request{Commands: []Command{
		{Path: "/no/such/program", Argv: []string{"x"}, Dir: "/"},
		{Path: "/bin/true", Argv: []string{"true"}, Dir: "/no/such/dir"},
		{Path: "/etc/passwd", Argv: []string{"x"}, Dir: "/", Credential: &Credential{UID: 65534, GID: 65534}},
	}})
	want := []string{
		"start /no/such/program in /: no such file or directory",
		"start /bin/true in /no/such/dir: no such file or directory",
		"start /etc/passwd in / as user 65534: permission denied",
	}
	if os.Getuid() != 0 {
		want[2] = "start /etc/passwd in / as user 65534: operation not permitted"
	}
	if !slices.Equal(resp.Errors, want) || len(resp.PIDs) > 0 {
		t.Errorf("got %q, want %q", resp.Errors, want)
	}
}

func TestSpawner_UnjoinableGroup(t *testing.T) {
	for _, g := range []cgroup.Group{{V2: "/no/group"}, {V1: "/no/group"}, {Memory: "/no/group"}} {
		if s, err := NewSpawner(g); s != nil || !errors.Is(err, os.ErrNotExist) {
			t.Errorf("NewSpawner(%+v) = %v, %v; want ErrNotExist", g, s, err)
		}
	}
}

// A FIFO without a writer blocks on open, like a file on an unreachable server.
func TestPrepare_TimesOutOnAHungFileSystem(t *testing.T) {
	path := filepath.Join(t.TempDir(), "fifo")
	if err := unix.Mkfifo(path, 0o700); err != nil {
		t.Fatal(err)
	}
	s := &Spawner{timeout: 20 * time.Millisecond}
	_, err := s.Prepare(Command{Path: path, Dir: "/"})
	if err == nil || !strings.Contains(err.Error(), "within 20ms") {
		t.Errorf("got %v, want a timeout error", err)
	}
	writer, err := os.OpenFile(path, os.O_RDWR, 0) // unblocks the pending open
	if err != nil {
		t.Fatal(err)
	}
	writer.Close()
}

// BenchmarkStart measures the cost of a start, both in this process and in the command (true) until it exits.
func BenchmarkStart(b *testing.B) {
	s, err := NewSpawner(cgroup.Group{})
	if err != nil {
		b.Fatal(err)
	}
	c := Command{Path: "/bin/true", Argv: []string{"true"}, Dir: "/"}
	before := cpuTime(b)
	for b.Loop() {
		child, err := start(s, c)
		if err != nil {
			b.Fatal(err)
		}
		<-child.Done()
	}
	b.ReportMetric(float64((cpuTime(b)-before).Microseconds())/float64(b.N), "cpu-us/op")
}

// cpuTime returns the CPU time of this process and its children.
func cpuTime(b *testing.B) time.Duration {
	var sum time.Duration
	for _, who := range []int{syscall.RUSAGE_SELF, syscall.RUSAGE_CHILDREN} {
		var u syscall.Rusage
		if err := syscall.Getrusage(who, &u); err != nil {
			b.Fatal(err)
		}
		sum += time.Duration(u.Utime.Nano() + u.Stime.Nano())
	}
	return sum
}
