package main

import (
	"bufio"
	"context"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"syscall"
	"testing"
	"time"

	"golang.org/x/sys/unix"

	"github.com/gangd/gangd/internal/node/link/linkpb"
	"github.com/gangd/gangd/internal/node/runner"
	"github.com/gangd/gangd/internal/nomad/plugin"
	"github.com/gangd/gangd/plugins/driver/lane"
	"github.com/gangd/gangd/plugins/driver/process"
)

func TestGang_RunsFromAdmissionToArtifact(t *testing.T) {
	l := newLab(t)
	events := l.collectEvents()
	c := l.task("serve", "env {\n COLOUR = \"red\"\n}")
	l.start(c)
	admit := l.awaitReport("the admission request", isAdmit).GetAdmit()
	if admit.Lane != "lane-1" || admit.Allocation != "alloc-1" || admit.State != linkpb.LaneState_LANE_STATE_NEW ||
		!slices.Equal(admit.GpuUuids, []string{l.uuids[2], l.uuids[4]}) {
		t.Errorf("unexpected admission request: %v", admit)
	}
	if pids := l.pids(c.ID); len(pids) > 0 {
		t.Fatalf("processes %v run before admission", pids)
	}
	l.admit(waitTimeout)
	if digest := l.awaitReport("the Ready report", isReady).GetReady().ModelDigest; digest != "digest-1" {
		t.Errorf("model digest = %q, want digest-1", digest)
	}
	l.run("")
	if port := l.awaitReport("the Accepted report", isAccepted).GetAccepted().MasterPort; port == 0 {
		t.Error("member 0 reserved no master port")
	}
	ended := l.awaitReport("the Ended report", isEnded).GetEnded()
	if ended.Outcome != linkpb.Outcome_OUTCOME_SUCCEEDED || ended.ProcessesGone {
		t.Errorf("unexpected Ended report: %v", ended)
	}
	artifact := l.awaitReport("the result", func(r *linkpb.KeeperReport) bool { return r.GetResult() != nil }).GetResult().Artifact
	if content, err := os.ReadFile(filepath.Join(l.blobDir, artifact.GetKey())); err != nil || string(content) != "a red ball" {
		t.Errorf("artifact %v: %q, %v", artifact, content, err)
	}
	for rank := range uint32(2) {
		events := func(r *linkpb.KeeperReport) bool {
			s := r.GetStep()
			return s.GetRank() == rank && s.GetI() == 50 ||
				slices.ContainsFunc(s.GetOthers(), func(o *linkpb.RankStep) bool { return o.GetRank() == rank && o.GetI() == 50 })
		}
		if l.findReport(events) == nil {
			t.Errorf("the last step of rank %d was not reported", rank)
		}
	}
	result, err := l.driver.ExecTask(context.Background(), c.ID, []string{"sh", "-c", "echo $COLOUR $LOCAL_WORLD_SIZE $NVIDIA_VISIBLE_DEVICES; exit 4"}, time.Second)
	if want := "red 2 " + l.uuids[2] + "," + l.uuids[4] + "\n"; err != nil || string(result.Stdout) != want || result.Exit.Code != 4 {
		t.Errorf("exec: %q, %+v, %v; want %q", result.Stdout, result.Exit, err, want)
	}
	result, err = l.driver.ExecTask(context.Background(), c.ID, []string{"head", "-c", "2000000", "/dev/zero"}, 0)
	if err != nil || !strings.Contains(string(result.Stderr), "only the first") {
		t.Errorf("exec truncated its output to %d bytes without a warning: %v", len(result.Stdout), err)
	}
	l.order(&linkpb.KeeperOrder{Order: &linkpb.KeeperOrder_Close{Close: &linkpb.Close{Reason: "idle for long"}}})
	l.awaitReport("the Closed report", isClosed)
	if exit := l.wait(c.ID); exit.Code != 0 || exit.Message != "" {
		t.Errorf("unexpected task exit: %+v", exit)
	}
	for _, want := range []string{"Admitted by gangd (lane lane-1)", "Runner ready: 2 ranks in ", "Gang sea-1 attempt 1 started (member 0, ranks 0-1)", "Gang sea-1 attempt 1 finished", "closed by gangd: idle for long"} {
		eventually(t, "the task's events contain "+want, func() bool { return strings.Contains(events(), want) })
	}
	output, err := os.ReadFile(l.dir(c.ID).Output("stdout"))
	if err != nil || !strings.Contains(string(output), "rank 1 | running sea-1 as rank 1 of 2, master 127.0.0.1:") {
		t.Errorf("the lane's stdout lacks the line of rank 1: %s, %v", output, err)
	}
}

func TestLane_StartsNothingIfRefused(t *testing.T) {
	l := newLab(t)
	c := l.task("serve", "")
	l.start(c)
	l.awaitReport("the admission request", isAdmit)
	l.order(&linkpb.KeeperOrder{Order: &linkpb.KeeperOrder_NotAdmitted{NotAdmitted: &linkpb.Refused{Reason: "the lane is closed"}}})
	exit := l.wait(c.ID)
	if exit.Code != 1 || exit.Message != "gangd refused lane lane-1: the lane is closed" {
		t.Errorf("unexpected task exit: %+v", exit)
	}
	if output, err := os.ReadFile(l.dir(c.ID).Output("stdout")); err == nil {
		t.Errorf("a runner wrote %s", output)
	}
	status, err := l.driver.InspectTask(context.Background(), c.ID)
	if err != nil || status.State != plugin.TaskExited || status.Exit != exit {
		t.Errorf("InspectTask = %+v, %v; want an exited task", status, err)
	}
}

func TestCancel_KillsAllProcesses(t *testing.T) {
	for _, behavior := range []string{"stubborn", "parent"} {
		t.Run(behavior, func(t *testing.T) {
			l := newLab(t)
			c := l.task(behavior, "")
			l.startGang(c, "wait")
			ranks := l.allProcesses(c.ID)
			if least := map[string]int{"stubborn": 2, "parent": 4}[behavior]; len(ranks) < least {
				t.Fatalf("the lane has processes %v, want at least %d", ranks, least)
			}
			began := time.Now()
			l.cancel()
			ended := l.awaitReport("the Ended report", isEnded).GetEnded()
			if ended.Outcome != linkpb.Outcome_OUTCOME_CANCELLED || !ended.ProcessesGone {
				t.Errorf("unexpected Ended report: %v", ended)
			}
			t.Logf("the processes were gone %v after the order", time.Since(began).Round(time.Millisecond))
			for _, r := range ranks {
				if r.Alive() {
					t.Errorf("process %d is still alive", r.PID)
				}
			}
			if exit := l.wait(c.ID); exit.Code != 0 {
				t.Errorf("unexpected task exit: %+v", exit)
			}
		})
	}
}

func TestLane_ClosesWhenARankIsKilled(t *testing.T) {
	l := newLab(t)
	c := l.task("parent", "")
	l.startGang(c, "wait")
	syscall.Kill(l.pids(c.ID)[1], syscall.SIGKILL)
	exited := l.awaitReport("the rank's exit", isRankExit).GetRankExit()
	if exited.Rank != 1 || exited.Signal != 9 || exited.Gang != "sea-1" {
		t.Errorf("unexpected RankExit report: %v", exited)
	}
	if ended := l.awaitReport("the Ended report", isEnded).GetEnded(); ended.Outcome != linkpb.Outcome_OUTCOME_RANK_LOST || !ended.ProcessesGone {
		t.Errorf("unexpected Ended report: %v", ended)
	}
	if left := l.allProcesses(c.ID); len(left) > 0 {
		t.Errorf("processes %v are left", left)
	}
	if exit := l.wait(c.ID); exit.Signal != 9 || !strings.Contains(exit.Message, "rank 1 was killed by SIGKILL") {
		t.Errorf("unexpected task exit: %+v", exit)
	}
}

func TestRunner_FailuresAreReported(t *testing.T) {
	t.Run("in a run", func(t *testing.T) {
		l := newLab(t)
		c := l.task("serve", "")
		l.startGang(c, "crash")
		failure := l.awaitReport("the error", func(r *linkpb.KeeperReport) bool { return r.GetError() != nil }).GetError()
		if failure.Class != runner.ClassInternal || failure.Refusal || failure.Retryable || failure.Message != "it makes no sense" {
			t.Errorf("unexpected error report: %v", failure)
		}
		if exit := l.wait(c.ID); !strings.HasSuffix(exit.Message, "failed (internal)") {
			t.Errorf("unexpected task exit: %+v", exit)
		}
	})
	t.Run("before the runner is ready", func(t *testing.T) {
		l := newLab(t)
		c := l.task("dies", "")
		l.start(c)
		l.admit(waitTimeout)
		closed := l.awaitReport("the Closed report", isClosed).GetClosed()
		if !closed.RunnerFailed || !strings.Contains(closed.Reason, "exited with code 3 (its last line: the weights are on the moon) before the runner was ready") {
			t.Errorf("unexpected Closed report: %v", closed)
		}
	})
	t.Run("result outside the output directory", func(t *testing.T) {
		l := newLab(t)
		l.startGang(l.task("serve", ""), "escape")
		failure := l.awaitReport("an error", func(r *linkpb.KeeperReport) bool { return r.GetError() != nil }).GetError()
		if failure.Class != "bad_output" || failure.Retryable {
			t.Errorf("got error report %v, want a bad_output error that is not retryable", failure)
		}
	})
}

func TestStopTask_EndsTheGang(t *testing.T) {
	l := newLab(t)
	c := l.task("stubborn", `kill_grace = "100ms"`)
	l.startGang(c, "wait")
	if err := l.driver.StopTask(context.Background(), c.ID, time.Second, ""); err != nil {
		t.Fatal(err)
	}
	if ended := l.awaitReport("the Ended report", isEnded).GetEnded(); ended.Outcome != linkpb.Outcome_OUTCOME_TASK_STOPPED || !ended.ProcessesGone {
		t.Errorf("unexpected Ended report: %v", ended)
	}
	if closed := l.awaitReport("the Closed report", isClosed).GetClosed(); !closed.StoppedByNomad {
		t.Errorf("unexpected Closed report: %v", closed)
	}
	if left := l.allProcesses(c.ID); len(left) > 0 {
		t.Errorf("processes %v are left", left)
	}
}

func TestDestroyTask_NeedsForceWhileRunning(t *testing.T) {
	l := newLab(t)
	c := l.task("parent", "")
	l.startGang(c, "wait")
	if err := l.driver.DestroyTask(context.Background(), c.ID, false); err == nil {
		t.Error("a running task was destroyed without force")
	}
	l.destroy(c.ID)
	if _, err := l.driver.WaitTask(context.Background(), c.ID); err == nil {
		t.Error("WaitTask succeeded for a destroyed task")
	}
}

func TestRanks_DieWithTheirKeeper(t *testing.T) {
	l := newLab(t)
	c := l.task("parent", "")
	l.startGang(c, "wait")
	ranks := l.allProcesses(c.ID)
	k, err := l.dir(c.ID).Keeper()
	if err != nil {
		t.Fatal(err)
	}
	if err := k.Signal(syscall.SIGKILL); err != nil {
		t.Fatal(err)
	}
	exit := l.wait(c.ID)
	if !strings.HasPrefix(exit.Message, "keeper lost") {
		t.Errorf("unexpected task exit: %+v", exit)
	}
	for _, r := range ranks {
		if r.Alive() {
			t.Errorf("process %d outlives its keeper", r.PID)
		}
	}
}

// Nomad repeats StartTask if the plugin died during the call.
func TestStartTask_IsIdempotent(t *testing.T) {
	l := newLab(t)
	c := l.task("serve", "")
	first, second := l.start(c), l.start(c)
	if string(first.State) != string(second.State) {
		t.Errorf("two keepers: %s and %s", first.State, second.State)
	}
}

func TestLane_ReportsOOMKill(t *testing.T) {
	l := newLab(t)
	c := l.task("hog", "")
	c.Resources.MemoryMiB = 256
	l.start(c)
	if k, err := l.dir(c.ID).Keeper(); err != nil || k.Group.Memory == "" {
		t.Skipf("memory cannot be limited here: %+v, %v", k, err)
	}
	l.admit(waitTimeout)
	if closed := l.awaitReport("the Closed report", isClosed).GetClosed(); !strings.Contains(closed.Reason, "out of memory") {
		t.Errorf("unexpected Closed report: %v", closed)
	}
	if exit := l.wait(c.ID); !exit.OOMKilled || exit.Signal != 9 {
		t.Errorf("unexpected task exit: %+v", exit)
	}
}

// The keeper and its gang keep running, and a new plugin process recovers the task.
func TestTask_SurvivesAKilledPlugin(t *testing.T) {
	l := newLab(t)
	c := l.task("serve", "")
	t.Cleanup(func() { l.destroy(c.ID) })
	file := filepath.Join(t.TempDir(), "start")
	writeJSON(t, file, struct {
		Config []byte
		Task   plugin.TaskConfig
	}{l.config, c})
	child := exec.Command(os.Args[0], "plugin", file)
	child.Stderr = os.Stderr
	stdout, err := child.StdoutPipe()
	if err == nil {
		err = child.Start()
	}
	if err != nil {
		t.Fatal(err)
	}
	state, err := bufio.NewReader(stdout).ReadBytes('\n')
	if err != nil {
		t.Fatal(err)
	}
	l.admit(waitTimeout)
	l.awaitReport("the Ready report", isReady)
	l.run("wait")
	l.awaitReport("the Accepted report", isAccepted)
	ranks := l.allProcesses(c.ID)
	child.Process.Kill()
	child.Wait()

	events := l.collectEvents()
	handle := plugin.TaskHandle{Version: 1, Config: c, State: state}
	if err := l.driver.RecoverTask(context.Background(), handle); err != nil {
		t.Fatal(err)
	}
	if got := l.state(c.ID); got != "busy" {
		t.Errorf("the lane is %q after its plugin was killed", got)
	}
	if len(ranks) != 2 || !ranks[0].Alive() || !ranks[1].Alive() {
		t.Errorf("got ranks %v, want two live ones", ranks)
	}
	l.cancel()
	if exit := l.wait(c.ID); exit.Code != 0 {
		t.Errorf("unexpected task exit: %+v", exit)
	}
	eventually(t, "the recovered task's events report the cancellation", func() bool {
		return strings.Contains(events(), "Gang sea-1 attempt 1 cancelled: by its user")
	})
}

func TestRecoverTask_OfAnEndedLane(t *testing.T) {
	l := newLab(t)
	dead := exec.Command("true")
	if err := dead.Run(); err != nil {
		t.Fatal(err)
	}
	recoverExit := func(name string, record func(lane.Dir)) plugin.ExitResult {
		c := plugin.TaskConfig{ID: name, Name: name, AllocID: "alloc-1"}
		dir := l.dir(c.ID)
		lock, err := dir.Lock()
		if err == nil {
			err = dir.Prepare(lane.Config{Lane: name})
		}
		if err != nil {
			t.Fatal(err)
		}
		lock.Close()
		record(dir)
		state := `{"dir":"` + string(dir) + `","keeper":{"pid":` + strconv.Itoa(dead.Process.Pid) + `,"started":1}}`
		if err := l.driver.RecoverTask(context.Background(), plugin.TaskHandle{Config: c, State: []byte(state)}); err != nil {
			t.Fatalf("%s: %v", name, err)
		}
		defer l.destroy(c.ID)
		return l.wait(c.ID)
	}
	exit := recoverExit("said how", func(dir lane.Dir) {
		if err := dir.SetExit(lane.Exit{Code: 7, Message: "rank 0 failed"}); err != nil {
			t.Fatal(err)
		}
	})
	if exit.Code != 7 || exit.Message != "rank 0 failed" {
		t.Errorf("unexpected task exit: %+v", exit)
	}
	if exit := recoverExit("lost", func(lane.Dir) {}); !strings.HasPrefix(exit.Message, "keeper lost") {
		t.Errorf("unexpected task exit: %+v", exit)
	}
	if exit := recoverExit("rebooted", func(dir lane.Dir) { dir.Remove() }); !strings.HasPrefix(exit.Message, "keeper lost") {
		t.Errorf("unexpected task exit: %+v", exit)
	}
}

func TestLogs_ReachNomadAcrossAnAgentRestart(t *testing.T) {
	l := newLab(t)
	c := l.task("serve", "")
	c.StdoutPath = filepath.Join(t.TempDir(), "stdout.fifo")
	if err := unix.Mkfifo(c.StdoutPath, 0o600); err != nil {
		t.Fatal(err)
	}
	l.startGang(c, "chatter") // nothing reads the FIFO yet
	first := openFIFOReader(t, c.StdoutPath)
	eventually(t, "the first reader gets the lines written before it opened the FIFO", func() bool {
		return strings.Contains(first.String(), "rank 0 | runner up") && strings.Contains(first.String(), "rank 1 | line 9\n")
	})
	first.file.Close() // simulates killing the Nomad agent
	readOutput := func() string { content, _ := os.ReadFile(l.dir(c.ID).Output("stdout")); return string(content) }
	lines := strings.Count(readOutput(), "\n")
	eventually(t, "the ranks keep printing while the FIFO has no reader", func() bool { return strings.Count(readOutput(), "\n") > lines+50 })
	second := openFIFOReader(t, c.StdoutPath)
	defer second.file.Close()
	eventually(t, "the new agent gets lines", func() bool { return strings.Count(second.String(), "\n") > 50 })
	l.cancel()
	l.wait(c.ID)
}

func TestProtocolNone_RunsAProgram(t *testing.T) {
	l := newLab(t)
	c := l.task("plain", `protocol = "none"`)
	l.startGang(c, "")
	if ended := l.awaitReport("the Ended report", isEnded).GetEnded(); ended.Outcome != linkpb.Outcome_OUTCOME_SUCCEEDED || !ended.ProcessesGone {
		t.Errorf("unexpected Ended report: %v", ended)
	}
	output, err := os.ReadFile(l.dir(c.ID).Output("stdout"))
	if err != nil {
		t.Fatal(err)
	}
	for _, want := range []string{"rank 1 | RANK=1", "rank 1 | WORLD_SIZE=2", "rank 0 | GROUP_RANK=0", "rank 0 | MASTER_ADDR=127.0.0.1", "rank 1 | LOCAL_RANK=1", "rank 0 | CUDA_VISIBLE_DEVICES=0,1\n", "rank 0 | NVIDIA_VISIBLE_DEVICES=" + l.uuids[2] + "," + l.uuids[4]} {
		if !strings.Contains(string(output), want) {
			t.Errorf("the output lacks %q:\n%s", want, output)
		}
	}
	if got := l.state(c.ID); got != "idle" {
		t.Errorf("lane state = %q, want idle", got)
	}
}

// The lane is the second member of a gang of two, and each member has two GPUs.
func TestRanks_OneProcessPerNode(t *testing.T) {
	l := newLab(t)
	events := l.collectEvents()
	c := l.task("serve", `processes = "node"`)
	l.start(c)
	l.admit(waitTimeout)
	l.awaitReport("the Ready report", isReady)
	l.order(&linkpb.KeeperOrder{Order: &linkpb.KeeperOrder_Run{Run: &linkpb.Run{
		Gang: "sea-1", Attempt: 1, Member: 1, FirstRank: 2, World: 4, Peers: []string{"10.0.0.1", "10.0.0.1", "127.0.0.1", "127.0.0.1"},
		MasterAddress: "10.0.0.1", MasterPort: 29500, Params: []byte(`{"do":"wait"}`), BlobUrl: "file://" + l.blobDir,
	}}})
	l.awaitReport("the run's stage", func(r *linkpb.KeeperReport) bool { return r.GetStage() != nil && r.GetStage().Rank == 1 })
	pids := l.pids(c.ID)
	if len(pids) != 1 {
		t.Fatalf("processes %v, want one", pids)
	}
	readOutput := func() string { content, _ := os.ReadFile(l.dir(c.ID).Output("stdout")); return string(content) }
	const want = "rank 1 | running sea-1 as rank 1 of 2, master 10.0.0.1:29500"
	eventually(t, "the lane's output contains "+want, func() bool { return strings.Contains(readOutput(), want) })
	syscall.Kill(pids[0], syscall.SIGKILL)
	if exited := l.awaitReport("the rank's exit", isRankExit).GetRankExit(); exited.Rank != 1 {
		t.Errorf("unexpected RankExit report: %v", exited)
	}
	eventually(t, "the task's events name the rank", func() bool {
		return strings.Contains(events(), "started (member 1, rank 1)") && strings.Contains(events(), "rank 1 was killed by SIGKILL")
	})
}

func TestLane_WaitsForGPUsInUse(t *testing.T) {
	l := newLab(t)
	if err := os.WriteFile(l.faultFile, []byte("process gpu 4 pid 4242 memory 900MiB\n"), 0o600); err != nil {
		t.Fatal(err)
	}
	c := l.task("serve", "")
	l.start(c)
	l.admit(waitTimeout)
	eventually(t, "the lane is admitted", func() bool { return l.state(c.ID) == "loading" })
	if pids := l.pids(c.ID); len(pids) > 0 {
		t.Errorf("ranks %v started while process 4242 still uses a GPU", pids)
	}
	f, err := os.OpenFile(l.faultFile, os.O_APPEND|os.O_WRONLY, 0)
	if err == nil {
		_, err = f.WriteString("exit gpu 4 pid 4242\n")
	}
	if err != nil {
		t.Fatal(err)
	}
	f.Close()
	l.awaitReport("the Ready report once the GPUs are free", isReady)
}

func TestRanks_RunAsTheTasksUser(t *testing.T) {
	if os.Getuid() != 0 {
		t.Skip("only root can start processes of another user")
	}
	l := newLab(t)
	c := l.task("serve", "")
	nobody, err := process.Lookup("nobody")
	if err != nil {
		t.Skip("there is no user nobody")
	}
	c.User = "nobody"
	for dir := c.AllocDir; dir != "/" && dir != os.TempDir(); dir = filepath.Dir(dir) {
		os.Chmod(dir, 0o755)
	}
	self, err := os.Executable()
	if err != nil {
		t.Fatal(err)
	}
	for dir := filepath.Dir(self); dir != "/" && dir != os.TempDir(); dir = filepath.Dir(dir) {
		os.Chmod(dir, 0o755)
	}
	os.Chmod(l.stateDir, 0o711)
	l.start(c)
	l.admit(waitTimeout)
	l.awaitReport("the Ready report", isReady)
	for _, pid := range l.pids(c.ID) {
		var stat unix.Stat_t
		if err := unix.Stat("/proc/"+strconv.Itoa(pid), &stat); err != nil || int(stat.Uid) != nobody.UID {
			t.Errorf("rank %d runs as user %d, %v", pid, stat.Uid, err)
		}
	}
	k, err := l.dir(c.ID).Keeper()
	if err != nil {
		t.Fatal(err)
	}
	ranks := l.allProcesses(c.ID)
	k.Signal(syscall.SIGKILL) // the parent-death signal must have survived the change of user
	eventually(t, "the ranks are dead", func() bool { return !ranks[0].Alive() && !ranks[1].Alive() })
}

func TestHeartbeat_IdentifiesTheNode(t *testing.T) {
	l := newLab(t)
	ctx, cancel := context.WithCancel(context.Background())
	defer cancel()
	events := make(chan plugin.Fingerprint, 1)
	go l.driver.Fingerprint(ctx, func(f plugin.Fingerprint) { events <- f })
	if f := <-events; f.Health != plugin.HealthHealthy {
		t.Errorf("fingerprint = %+v, want healthy", f)
	}
	eventually(t, "gangd receives the node's hello", func() bool {
		l.mu.Lock()
		defer l.mu.Unlock()
		return len(l.hellos) > 0 && slices.Equal(l.hellos[0].GpuUuids, l.uuids)
	})
}
