package main

import (
	"cmp"
	"context"
	"fmt"
	"math"
	"net"
	"os"
	"os/exec"
	"strconv"
	"strings"
	"syscall"
	"time"

	"github.com/gangd/gangd/internal/node/runner"
	"github.com/gangd/gangd/jobspecs/ddim/sampler"
)

// faults holds the fault injections with which the scheduler's tests break a run. The header of ddim.nomad.hcl
// describes them.
type faults struct {
	// These faults fire once, between two steps.
	Fail   *fault `json:"fail"`
	Exit   *fault `json:"exit"`
	Hang   *fault `json:"hang"`
	Leak   *fault `json:"leak"`
	Fork   *fault `json:"fork"`
	Flood  *fault `json:"flood"`
	Babble *fault `json:"babble"`

	// These faults apply to every step after fault.Step.
	Slow  *fault `json:"slow"`
	NaN   *fault `json:"nan"`
	Wrong *fault `json:"wrong"`
	Lie   *fault `json:"lie"`

	// Black applies to the result.
	Black *fault `json:"black"`
}

// fault selects the ranks, step and attempt of an injected fault, and holds its parameters.
type fault struct {
	Rank    int    `json:"rank"`
	GPU     string `json:"gpu"`     // a GPU's UUID; selects whichever rank uses that GPU
	All     bool   `json:"all"`     // selects every rank
	Step    int    `json:"step"`    // the fault fires after this step; 0 means before the first
	Attempt int    `json:"attempt"` // the attempt to affect; 0 means every attempt

	Class     string `json:"class"`     // fail: the error's class
	Retryable bool   `json:"retryable"` // fail: whether the error is retryable
	Message   string `json:"message"`   // fail: the error's message
	Code      int    `json:"code"`      // exit: the exit code
	MB        uint16 `json:"mb"`        // leak: MiB to allocate; flood: MiB to log per second
	Millis    uint16 `json:"ms"`        // slow: extra time for each step
	Reduced   bool   `json:"reduced"`   // wrong: corrupt the reduced sum instead of the latents
	Steps     uint16 `json:"steps"`     // lie: how many steps to add to the reported step
}

// orphanLifetime is the lifetime of the process that params.fork leaves behind.
const orphanLifetime = 10 * time.Minute

// injectFaults injects the faults that are due after a step.
func (r *run) injectFaults(ctx context.Context, step int) error {
	for _, effect := range []struct {
		name   string
		fault  *fault
		inject func(context.Context, fault) error
	}{
		{"leak", r.Leak, r.leak},
		{"fork", r.Fork, r.fork},
		{"flood", r.Flood, r.flood},
		{"babble", r.Babble, r.babble},
		{"hang", r.Hang, func(context.Context, fault) error { select {} }},
		{"exit", r.Exit, func(_ context.Context, f fault) error { os.Exit(f.Code); return nil }},
		{"fail", r.Fail, r.fail},
	} {
		if !r.selects(effect.fault) || effect.fault.Step != step {
			continue
		}
		r.log.Printf("rank %d after step %d: injecting the fault params.%s", r.order.Rank, step, effect.name)
		if err := effect.inject(ctx, *effect.fault); err != nil {
			return err
		}
	}
	return nil
}

// selects reports whether the fault applies to this rank and attempt.
func (r *run) selects(f *fault) bool {
	if f == nil || f.Attempt != 0 && f.Attempt != r.order.Number {
		return false
	}
	if f.GPU != "" {
		return f.GPU == r.gpuUUID
	}
	return f.All || f.Rank == r.order.Rank
}

// fail returns the error that params.fail describes.
func (r *run) fail(_ context.Context, f fault) error {
	failure := &runner.Error{Class: cmp.Or(f.Class, "injected"), Retryable: f.Retryable, Message: f.Message}
	if failure.Message == "" {
		failure.Message = fmt.Sprintf("rank %d failed after step %d (injected by params.fail)", r.order.Rank, f.Step)
	}
	return failure
}

// leak allocates memory that the process keeps after the run.
func (r *run) leak(_ context.Context, f fault) error {
	block := make([]byte, int(f.MB)<<20)
	for i := 0; i < len(block); i += os.Getpagesize() {
		block[i] = 1 // touch each page, so that the kernel allocates it
	}
	r.leaked = append(r.leaked, block)
	return nil
}

// fork starts a process in a new session, and leaves it running as an orphan.
func (r *run) fork(context.Context, fault) error {
	child := exec.Command("sleep", strconv.Itoa(int(orphanLifetime.Seconds())))
	child.SysProcAttr = &syscall.SysProcAttr{Setsid: true}
	if err := child.Start(); err != nil {
		return fmt.Errorf("start an orphan process for params.fork: %w", err)
	}
	r.log.Printf("process %d stays behind", child.Process.Pid)
	return child.Process.Release()
}

// flood writes to the log at the fault's rate until the run ends.
func (r *run) flood(ctx context.Context, f fault) error {
	const pause = 10 * time.Millisecond
	line := strings.Repeat("a flood of words ", 60) + "\n"
	lines := strings.Repeat(line, max(1, int(f.MB)<<20/int(time.Second/pause)/len(line)))
	go func() {
		tick := time.NewTicker(pause)
		defer tick.Stop()
		for ctx.Err() == nil {
			fmt.Fprint(r.log.Writer(), lines)
			<-tick.C
		}
	}()
	return nil
}

// babble sends messages as fast as the keeper accepts them, until the run ends.
func (r *run) babble(ctx context.Context, _ fault) error {
	go func() {
		for ctx.Err() == nil {
			r.progress.Stage("babble")
		}
	}()
	return nil
}

// isActiveInStep reports whether a continuous fault, such as slow or nan, applies to the given step.
func (r *run) isActiveInStep(f *fault, step int) bool { return r.selects(f) && step > f.Step }

// extraDelay returns the extra time that params.slow adds to the step on this rank.
func (r *run) extraDelay(step int) time.Duration {
	if r.isActiveInStep(r.Slow, step) {
		return time.Duration(r.Slow.Millis) * time.Millisecond
	}
	return 0
}

// reportedStep returns the step that this rank reports as complete, which params.lie inflates.
func (r *run) reportedStep(step int) int {
	if r.isActiveInStep(r.Lie, step) {
		return min(step+int(r.Lie.Steps), r.params.Steps)
	}
	return step
}

// corruptLatents applies the faults params.nan and params.wrong to the latents after a step. It is called both for
// this rank's own steps and for those that it repeats to verify another rank.
func (r *run) corruptLatents(state *sampler.State) {
	if r.isActiveInStep(r.NaN, state.Step) {
		state.Latents[0][0] = float32(math.NaN())
	}
	if r.isActiveInStep(r.Wrong, state.Step) && !r.Wrong.Reduced {
		x := &state.Latents[0][0]
		*x = math.Float32frombits(math.Float32bits(*x) ^ 1<<20)
	}
}

// shouldCorruptSum reports whether this rank's reduced sum should be corrupted in the step.
func (r *run) shouldCorruptSum(step int) bool {
	return r.isActiveInStep(r.Wrong, step) && r.Wrong.Reduced
}

// flipBit flips the lowest bit of the first number.
func flipBit(sum []float64) { sum[0] = math.Float64frombits(math.Float64bits(sum[0]) ^ 1) }

// stayMute connects to the keeper and sends nothing.
func stayMute(ctx context.Context) error {
	conn, err := net.Dial("unix", os.Getenv(runner.EnvSocket))
	if err != nil {
		return fmt.Errorf("connect to the keeper for -mute: %w", err)
	}
	defer conn.Close()
	<-ctx.Done()
	return nil
}

// ownGPU returns the UUID of the GPU that the keeper assigned to this process, or "" outside a lane.
func ownGPU() string {
	uuids := strings.Split(os.Getenv("NVIDIA_VISIBLE_DEVICES"), ",")
	local, err := strconv.Atoi(os.Getenv("LOCAL_RANK"))
	if err != nil || local < 0 || local >= len(uuids) {
		return ""
	}
	return uuids[local]
}
