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

// faults let tests of the scheduler break a run as they want. The header of ddim.nomad.hcl describes them.
type faults struct {
	// Between two steps, once.
	Fail   *fault `json:"fail"`
	Exit   *fault `json:"exit"`
	Hang   *fault `json:"hang"`
	Leak   *fault `json:"leak"`
	Fork   *fault `json:"fork"`
	Flood  *fault `json:"flood"`
	Babble *fault `json:"babble"`

	// In every step after the given one.
	Slow  *fault `json:"slow"`
	NaN   *fault `json:"nan"`
	Wrong *fault `json:"wrong"`
	Lie   *fault `json:"lie"`
}

// fault says where a fault strikes, and how hard.
type fault struct {
	Rank    int    `json:"rank"`
	GPU     string `json:"gpu"`     // a UUID: the rank that uses it is struck, whichever that is
	All     bool   `json:"all"`     // every rank is struck
	Step    int    `json:"step"`    // complete when it strikes; 0: before the first
	Attempt int    `json:"attempt"` // 0: in every attempt

	Class     string `json:"class"`     // fail
	Retryable bool   `json:"retryable"` // fail
	Message   string `json:"message"`   // fail
	Code      int    `json:"code"`      // exit
	MB        uint16 `json:"mb"`        // leak; flood: a second
	Millis    uint16 `json:"ms"`        // slow
	Reduced   bool   `json:"reduced"`   // wrong: in what the ranks reduce, not in the latents
	Steps     uint16 `json:"steps"`     // lie
}

// childLife is how long the process lives that params.fork leaves behind.
const childLife = 10 * time.Minute

// strike does what the faults say for the pause after a step.
func (r *run) strike(ctx context.Context, step int) error {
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
		if !r.hits(effect.fault) || effect.fault.Step != step {
			continue
		}
		r.log.Printf("rank %d after step %d: injecting the fault params.%s", r.order.Rank, step, effect.name)
		if err := effect.strike(ctx, *effect.fault); err != nil {
			return err
		}
	}
	return nil
}

// hits tells whether the fault is meant for this rank and attempt.
func (r *run) hits(f *fault) bool {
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

// leak takes memory that the process keeps when the run is over.
func (r *run) leak(_ context.Context, f fault) error {
	block := make([]byte, int(f.MB)<<20)
	for i := 0; i < len(block); i += os.Getpagesize() {
		block[i] = 1 // or the kernel would not give the page
	}
	r.leaked = append(r.leaked, block)
	return nil
}

// fork leaves a process behind, in a session of its own.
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

// babble sends messages as fast as the keeper takes them, until the run ends.
func (r *run) babble(ctx context.Context, _ fault) error {
	go func() {
		for ctx.Err() == nil {
			r.progress.Stage("babble")
		}
	}()
	return nil
}

// lasts tells whether a fault strikes in the given step.
func (r *run) lasts(f *fault, step int) bool { return r.hits(f) && step > f.Step }

// delay is what a slow rank takes longer for the step.
func (r *run) delay(step int) time.Duration {
	if r.lasts(r.Slow, step) {
		return time.Duration(r.Slow.Millis) * time.Millisecond
	}
	return 0
}

// claimed is the step that this rank says it has completed.
func (r *run) claimed(step int) int {
	if r.lasts(r.Lie, step) {
		return min(step+int(r.Lie.Steps), r.params.Steps)
	}
	return step
}

// spoil damages what a step, of this rank or of another one, has just made of the latents.
func (r *run) spoil(state *sampler.State) {
	if r.lasts(r.NaN, state.Step) {
		state.Latents[0][0] = float32(math.NaN())
	}
	if r.lasts(r.Wrong, state.Step) && !r.Wrong.Reduced {
		x := &state.Latents[0][0]
		*x = math.Float32frombits(math.Float32bits(*x) ^ 1<<20)
	}
}

// wrongSum tells whether this rank gets another sum than its peers in the step.
func (r *run) wrongSum(step int) bool { return r.lasts(r.Wrong, step) && r.Wrong.Reduced }

func flipBit(sum []float64) { sum[0] = math.Float64frombits(math.Float64bits(sum[0]) ^ 1) }

// stayMute connects to the keeper and never says a word.
func stayMute(ctx context.Context) error {
	conn, err := net.Dial("unix", os.Getenv(runner.EnvSocket))
	if err != nil {
		return fmt.Errorf("connect to the keeper for -mute: %w", err)
	}
	defer conn.Close()
	<-ctx.Done()
	return nil
}

// ownGPU is the UUID of the GPU that a keeper meant for this process; empty outside a lane.
func ownGPU() string {
	uuids := strings.Split(os.Getenv("NVIDIA_VISIBLE_DEVICES"), ",")
	local, err := strconv.Atoi(os.Getenv("LOCAL_RANK"))
	if err != nil || local < 0 || local >= len(uuids) {
		return ""
	}
	return uuids[local]
}
