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
	// These fire once, between two steps.
	Fail   *fault `json:"fail"`
	Exit   *fault `json:"exit"`
	Hang   *fault `json:"hang"`
	Leak   *fault `json:"leak"`
	Fork   *fault `json:"fork"`
	Flood  *fault `json:"flood"`
	Babble *fault `json:"babble"`

	// These apply to every step after the given one.
	Slow  *fault `json:"slow"`
	NaN   *fault `json:"nan"`
	Wrong *fault `json:"wrong"`
	Lie   *fault `json:"lie"`
}

// fault selects the ranks, step and attempt of an injected fault, and holds its parameters.
type fault struct {
	Rank    int    `json:"rank"`
	GPU     string `json:"gpu"`     // a UUID; selects whichever rank uses that GPU
	All     bool   `json:"all"`     // selects every rank
	Step    int    `json:"step"`    // fires after this step; 0 means before the first
	Attempt int    `json:"attempt"` // 0 means every attempt

	Class     string `json:"class"`     // for fail
	Retryable bool   `json:"retryable"` // for fail
	Message   string `json:"message"`   // for fail
	Code      int    `json:"code"`      // for exit
	MB        uint16 `json:"mb"`        // for leak, and per second for flood
	Millis    uint16 `json:"ms"`        // for slow
	Reduced   bool   `json:"reduced"`   // for wrong: corrupt the reduced sum instead of the latents
	Steps     uint16 `json:"steps"`     // for lie
}

// childLife is the lifetime of the process that params.fork leaves behind.
const childLife = 10 * time.Minute

// injectFaults injects the faults that are due after a step.
func (r *run) injectFaults(ctx context.Context, step int) error {
	for _, effect := range []struct {
		name   string
		fault  *fault
		strike func(context.Context, fault) error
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
		if err := effect.strike(ctx, *effect.fault); err != nil {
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
		return f.GPU == r.gpu
	}
	return f.All || f.Rank == r.order.Rank
}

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

// fork leaves a process behind, in a new session.
func (r *run) fork(context.Context, fault) error {
	child := exec.Command("sleep", strconv.Itoa(int(childLife.Seconds())))
	child.SysProcAttr = &syscall.SysProcAttr{Setsid: true}
	if err := child.Start(); err != nil {
		return fmt.Errorf("start an orphan process for params.fork: %w", err)
	}
	r.log.Printf("process %d stays behind", child.Process.Pid)
	return child.Process.Release()
}

// flood fills the log until the run ends.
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

// activeIn reports whether a continuous fault applies to the given step.
func (r *run) activeIn(f *fault, step int) bool { return r.selects(f) && step > f.Step }

// delay returns the extra time that a slow rank takes for the step.
func (r *run) delay(step int) time.Duration {
	if r.activeIn(r.Slow, step) {
		return time.Duration(r.Slow.Millis) * time.Millisecond
	}
	return 0
}

// reportedStep returns the step that this rank reports as complete, which params.lie inflates.
func (r *run) reportedStep(step int) int {
	if r.activeIn(r.Lie, step) {
		return min(step+int(r.Lie.Steps), r.params.Steps)
	}
	return step
}

// corrupt applies the nan and wrong faults to the latents after a step, whether this rank's own or one that it verifies.
func (r *run) corrupt(state *sampler.State) {
	if r.activeIn(r.NaN, state.Step) {
		state.Latents[0][0] = float32(math.NaN())
	}
	if r.activeIn(r.Wrong, state.Step) && !r.Wrong.Reduced {
		x := &state.Latents[0][0]
		*x = math.Float32frombits(math.Float32bits(*x) ^ 1<<20)
	}
}

// wrongSum reports whether this rank's reduced sum should be corrupted in the step.
func (r *run) wrongSum(step int) bool { return r.activeIn(r.Wrong, step) && r.Wrong.Reduced }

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
