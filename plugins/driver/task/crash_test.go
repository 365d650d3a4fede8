package task

import (
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/gangd/gangd/plugins/driver/lane"
)

const keeperLogLine = "2027-01-08T06:00:00.000Z [INFO]  keeper: rank 0 exited: panic: in the program\n"

// laneWithLog creates the directory of a lane whose keeper has left a log.
func laneWithLog(t *testing.T, stateDir, id, log string) lane.Dir {
	t.Helper()
	dir := lane.DirOf(stateDir, id)
	if err := os.Mkdir(string(dir), 0o700); err != nil {
		t.Fatal(err)
	}
	if err := os.WriteFile(dir.KeeperLog(), []byte(log), 0o600); err != nil {
		t.Fatal(err)
	}
	return dir
}

// The test runs itself again, so that the Go runtime writes the traces.
func TestReportCrash_NamesTheCause(t *testing.T) {
	const variable = "GANGD_TEST_CRASH"
	crashes := map[string]func(){
		"panic: close of nil channel":                 func() { close(chan int(nil)) },
		"fatal error: sync: unlock of unlocked mutex": func() { new(sync.Mutex).Unlock() },
	}
	if crash := crashes[os.Getenv(variable)]; crash != nil {
		go crash() // the testing package would intercept a panic of this goroutine
		select {}
	}
	for cause := range crashes {
		cmd := exec.Command(os.Args[0], "-test.run=^"+t.Name()+"$")
		cmd.Env = append(os.Environ(), variable+"="+cause)
		trace, _ := cmd.CombinedOutput() // the child is expected to fail
		stateDir := t.TempDir()
		log := keeperLogLine + string(trace)
		dir := laneWithLog(t, stateDir, "task", log)

		message, crashed := reportCrash(dir)

		path := filepath.Join(stateDir, "crash-"+dir.Name()+".log")
		want := fmt.Sprintf("keeper crashed: %s; the stack trace is in %s on the node", cause, path)
		if !crashed || message != want {
			t.Errorf("got %q, want %q", message, want)
		}
		if report, err := os.ReadFile(path); err != nil || string(report) != log {
			t.Errorf("%s: the report is %q, %v; want %q", cause, report, err, log)
		}
	}
}

func TestReportCrash_IgnoresAProgramsPanic(t *testing.T) {
	if message, crashed := reportCrash(laneWithLog(t, t.TempDir(), "task", keeperLogLine)); crashed {
		t.Errorf("got %q", message)
	}
}

func TestReportCrash_IgnoresTheLinesOfAnEarlierMessage(t *testing.T) {
	const earlier = "2027-01-08T05:00:00.000Z [INFO]  keeper: Gang a failed: bad_params:\npanic: another tenant's text\n" + keeperLogLine
	if message, crashed := reportCrash(laneWithLog(t, t.TempDir(), "task", earlier)); crashed {
		t.Errorf("without a crash: got %q", message)
	}
	message, _ := reportCrash(laneWithLog(t, t.TempDir(), "task", earlier+"panic: real\n"))
	if !strings.HasPrefix(message, "keeper crashed: panic: real;") {
		t.Errorf("with a crash: got %q", message)
	}
}

func TestReportCrash_IsBounded(t *testing.T) {
	stateDir := t.TempDir()
	log := strings.Repeat(keeperLogLine, 1000) + "panic: " + strings.Repeat("long ", 100_000)
	var paths []string
	for i := range 20 {
		dir := laneWithLog(t, stateDir, fmt.Sprint(i), log)
		message, _ := reportCrash(dir)
		if !strings.HasPrefix(message, "keeper crashed: panic: long") || len(message) > 200+len(stateDir) {
			t.Fatalf("got %.1000q", message)
		}
		path := filepath.Join(stateDir, "crash-"+dir.Name()+".log")
		crashedAt := time.Unix(int64(1000+i), 0)
		if err := os.Chtimes(path, crashedAt, crashedAt); err != nil {
			t.Fatal(err)
		}
		paths = append(paths, path)
	}
	for i, path := range paths {
		report, err := os.ReadFile(path)
		if kept := err == nil; kept != (i >= 4) {
			t.Errorf("report %d of 20: %v; want the newest 16", i, err)
		} else if kept && (len(report) > 256<<10 || !strings.Contains(string(report), keeperLogLine+"panic: long")) {
			t.Errorf("report %d has %d bytes, or lacks the start of the crash", i, len(report))
		}
	}
}
