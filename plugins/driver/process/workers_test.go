package process

import (
	"bufio"
	"errors"
	"flag"
	"fmt"
	"os"
	"os/exec"
	"os/signal"
	"slices"
	"strings"
	"syscall"
	"testing"
	"time"

	"golang.org/x/sys/unix"
)

var shells = flag.String("shells", "bash,sh", "comma-separated shells whose traps are tested")

// These test programs print "ready PID" once their signal handlers are installed. saverProgram prints "saved" in its handler.
const (
	idleProgram  = `sh -c 'echo ready $PPID'; while :; do sleep 0.02; done`
	saverProgram = `python3 -c 'import os, signal, time; signal.signal(signal.Signals["SIG" + os.environ["SIG"]], lambda *_: os.write(1, b"saved\n")); os.write(1, b"ready %d\n" % os.getpid()); [time.sleep(0.02) for _ in range(3000)]'`
	sleepProgram = `sh -c 'echo ready $$; exec sleep 60'`
)

type runningScript struct {
	root, pid int // pid is the process that reported ready
	output    *bufio.Scanner
}

func startScript(t *testing.T, shell, text string, s syscall.Signal) runningScript {
	t.Helper()
	args := append(strings.Fields(shell), "-c", text)
	cmd := exec.Command(args[0], args[1:]...)
	self, _ := os.Executable()
	cmd.Dir = t.TempDir()
	cmd.SysProcAttr = &syscall.SysProcAttr{Setsid: true}
	cmd.Env = append(os.Environ(), "HOME="+cmd.Dir, "TMPDIR="+cmd.Dir, "SELF="+self, "SIG="+strings.TrimPrefix(unix.SignalName(s), "SIG"))
	out, err := cmd.StdoutPipe()
	if err := errors.Join(err, cmd.Start()); err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() {
		below, _ := Descendants(cmd.Process.Pid)
		_ = syscall.Kill(-cmd.Process.Pid, syscall.SIGKILL)
		for _, p := range below {
			_ = Ref{PID: p.PID, Started: p.Started}.Signal(syscall.SIGKILL)
		}
		_ = cmd.Wait() // the process was killed, so Wait fails
	})
	if err := out.(*os.File).SetReadDeadline(time.Now().Add(time.Minute)); err != nil {
		t.Fatal(err)
	}
	r := runningScript{root: cmd.Process.Pid, output: bufio.NewScanner(out)}
	r.output.Scan()
	if _, err := fmt.Sscanf(r.output.Text(), "ready %d", &r.pid); err != nil {
		t.Fatalf("the script printed %q: %v", r.output.Text(), err)
	}
	return r
}

// savesOnSignal signals a process, and reports whether the script saves rather than exits.
func (r runningScript) savesOnSignal(t *testing.T, pid int, s syscall.Signal) bool {
	t.Helper()
	if err := syscall.Kill(pid, s); err != nil {
		t.Fatal(err)
	}
	r.output.Scan()
	if r.output.Err() != nil {
		t.Fatal(r.output.Err())
	}
	return r.output.Text() == "saved"
}

func forDefaultSignals(t *testing.T, name string, test func(*testing.T, syscall.Signal)) {
	for _, s := range []syscall.Signal{syscall.SIGUSR1, syscall.SIGTERM} {
		t.Run(name+"/"+unix.SignalName(s), func(t *testing.T) { test(t, s) })
	}
}

// The expected result is what the shell actually does when it gets the signal.
func TestWorkers_ShellTraps(t *testing.T) {
	const exit, save = `trap 'echo cleanup' EXIT; `, `trap 'echo saved' $SIG; `
	for name, text := range map[string]string{
		"none":                  idleProgram,
		"exit":                  exit + idleProgram,
		"save":                  save + idleProgram,
		"exit then save":        exit + save + idleProgram,
		"save then exit":        save + exit + idleProgram,
		"another signal":        exit + `trap 'echo saved' USR2; ` + idleProgram,
		"save removed":          exit + save + `trap - $SIG; ` + idleProgram,
		"exit removed":          exit + `trap - EXIT; ` + idleProgram,
		"not reached":           exit + `if false; then trap 'echo saved' USR1 TERM; fi; ` + idleProgram,
		"sourced and deleted":   exit + `echo "` + save + `" >lib; . ./lib; rm lib; ` + idleProgram,
		"subshell":              exit + save + `(` + idleProgram + `); :`,
		"subshell with exit":    exit + save + `(` + exit + idleProgram + `); :`,
		"subshell with both":    exit + `(` + exit + save + idleProgram + `); :`,
		"subshell with another": exit + save + `(trap : USR2; ` + idleProgram + `); :`,
		"background function":   exit + save + `f() { ` + idleProgram + `; }; f & wait`,
		"function with save":    exit + `f() { ` + save + idleProgram + `; }; f | cat`,
		"substitution":          exit + save + `exec 3>&1; x=$(exec >&3; ` + idleProgram + `)`,
		"no shebang":            exit + "cat >job <<'END'\n" + exit + save + idleProgram + "\nEND\nchmod +x job; (./job; :); :",
		"background":            exit + save + `{ ` + idleProgram + `; } & wait`,
		"background with exit":  exit + save + `{ ` + exit + idleProgram + `; } & wait`,
		"pipeline":              exit + save + `{ ` + idleProgram + `; } | cat`,
		"pipeline with exit":    exit + save + `{ ` + exit + idleProgram + `; } | cat`,
		"substitution and exit": exit + save + `exec 3>&1; x=$(exec >&3; ` + exit + idleProgram + `)`,
	} {
		for shell := range strings.SplitSeq(*shells, ",") {
			forDefaultSignals(t, shell+"/"+name, func(t *testing.T, s syscall.Signal) {
				r := startScript(t, shell, text, s)
				workers, err := Workers(r.pid, s)
				_, explicitErr := WorkersForExplicitSignal(r.pid, s)
				saves := r.savesOnSignal(t, r.pid, s)
				if saves && (len(workers) != 1 || workers[0].PID != r.pid) || !saves && !errors.Is(err, ErrUnhandled) {
					t.Errorf("saves = %t, but Workers = %v, %v", saves, workers, err)
				}
				if saves != (explicitErr == nil) {
					t.Errorf("saves = %t, but with an explicit signal: %v", saves, explicitErr)
				}
			})
		}
	}
}

func TestWorkers_Wrappers(t *testing.T) {
	for name, wrapper := range map[string]string{
		"exit trap":         `trap 'echo cleanup' EXIT; %s; :`,
		"nested exit traps": `trap : EXIT; (trap : EXIT; %s; :); :`,
		"timeout":           `timeout -s $SIG 60 %s`,
		"unknown forwarder": `cp "$(command -v timeout)" forward; ./forward -s $SIG 60 %s`,
		"xargs":             `xargs %s`,
	} {
		forDefaultSignals(t, name, func(t *testing.T, s syscall.Signal) {
			r := startScript(t, "bash", fmt.Sprintf(wrapper, saverProgram), s)
			for _, find := range []func(int, syscall.Signal) ([]Ref, error){Workers, WorkersForExplicitSignal} {
				if workers, err := find(r.root, s); len(workers) != 1 || workers[0].PID != r.pid || !r.savesOnSignal(t, r.pid, s) {
					t.Errorf("got %v, %v; want process %d to save", workers, err, r.pid)
				}
			}
			r = startScript(t, "bash", fmt.Sprintf(wrapper, sleepProgram), s)
			if workers, err := Workers(r.root, s); !errors.Is(err, ErrUnhandled) {
				t.Errorf("without a handler: got %v, %v", workers, err)
			}
		})
	}
}

func TestWorkers_RuntimesBesideAnotherProgramNeedAnExplicitSignal(t *testing.T) {
	if os.Getenv("GANGD_TEST_SAVER") != "" {
		signals := make(chan os.Signal, 1)
		signal.Notify(signals, syscall.SIGUSR1, syscall.SIGTERM)
		fmt.Println("ready", os.Getpid())
		for range signals {
			fmt.Println("saved")
		}
	}
	for name, text := range map[string]string{
		"go":   `GANGD_TEST_SAVER=1 "$SELF" -test.run ` + t.Name(),
		"node": `node -e 'process.on("SIG" + process.env.SIG, () => console.log("saved")); console.log("ready " + process.pid); setTimeout(() => {}, 60000)'`,
	} {
		forDefaultSignals(t, name, func(t *testing.T, s syscall.Signal) {
			r := startScript(t, "bash", "trap : EXIT; "+text, s)
			if workers, err := Workers(r.root, s); len(workers) != 1 || !r.savesOnSignal(t, workers[0].PID, s) {
				t.Errorf("alone: got %v, %v; want a process that saves", workers, err)
			}
			r = startScript(t, "bash", "trap : EXIT; sleep 60 & until [ $(cat /proc/$!/comm) = sleep ]; do :; done; "+text, s)
			if workers, err := Workers(r.root, s); !errors.Is(err, ErrUnhandled) {
				t.Errorf("default signal: got %v, %v", workers, err)
			}
			if workers, err := WorkersForExplicitSignal(r.root, s); len(workers) != 1 || !r.savesOnSignal(t, workers[0].PID, s) {
				t.Errorf("explicit signal: got %v, %v; want a process that saves", workers, err)
			}
		})
	}
}

// A copy of timeout stands in for mpirun: it too forwards the signal to its child.
func TestWorkers_MPILauncher(t *testing.T) {
	const mpirun = `cp "$(command -v timeout)" prterun; exec ./prterun --foreground -s USR1 60 env OMPI_COMM_WORLD_RANK=0 setsid `
	for name, c := range map[string]struct {
		rank   string
		signal syscall.Signal
		sent   bool
	}{
		"handler":               {saverProgram, syscall.SIGUSR1, true},
		"no handler":            {sleepProgram, syscall.SIGUSR1, false},
		"handler below a shell": {`sh -c '"$@"; :' - ` + saverProgram, syscall.SIGUSR1, false},
		"child without handler": {`sh -c 'trap : USR1; "$@"' - ` + sleepProgram, syscall.SIGUSR1, false},
		"SIGTERM":               {saverProgram, syscall.SIGTERM, false},
	} {
		t.Run(name, func(t *testing.T) {
			r := startScript(t, "bash", mpirun+c.rank, c.signal)
			workers, err := Workers(r.root, c.signal)
			if c.sent && (len(workers) != 1 || workers[0].PID != r.root || !r.savesOnSignal(t, r.root, c.signal)) || !c.sent && !errors.Is(err, ErrUnhandled) {
				t.Errorf("got %v, %v; the launcher is process %d", workers, err, r.root)
			}
		})
	}
}

// The rank's command may or may not be a worker itself. DeepSpeed's launcher only starts the workers. Lightning's
// first process starts the others, and is also worker 0.
func TestWorkers_CommandIsNotARank(t *testing.T) {
	for _, own := range []string{"-u LOCAL_RANK", "LOCAL_RANK=-1"} {
		for childRank, want := range map[string]int{"0": 1, "1": 2} {
			t.Run(own+"/"+childRank, func(t *testing.T) {
				parent := "trap 'echo saved' $SIG; LOCAL_RANK=" + childRank + " " + saverProgram + " & wait"
				r := startScript(t, "env "+own+" bash", parent, syscall.SIGUSR1)
				workers, err := Workers(r.root, syscall.SIGUSR1)
				if len(workers) != want || !slices.ContainsFunc(workers, func(w Ref) bool { return w.PID == r.pid }) {
					t.Errorf("got %v, %v; want %d with process %d", workers, err, want, r.pid)
				}
			})
		}
	}
}
