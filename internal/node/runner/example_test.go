package runner_test

import (
	"context"
	"encoding/binary"
	"fmt"

	"github.com/gangd/gangd/internal/node/runner"
)

// counter is a program whose state is a number. It resumes where an earlier attempt of the gang was stopped.
type counter struct{}

func (counter) Load(context.Context) (modelDigest string, err error) { return "counter-1", nil }

func (counter) Run(ctx context.Context, order runner.Order, progress runner.Progress) (runner.Result, error) {
	const steps = 100
	var done int
	var sum uint64
	if order.Resume != nil {
		state, err := order.Resume.Shards[order.Rank].Read()
		if err != nil {
			return runner.Result{}, &runner.Error{Class: runner.ClassBadCheckpoint, Message: err.Error()}
		}
		done = order.Resume.Step
		sum = binary.BigEndian.Uint64(state)
	}
	progress.Stage(runner.StageDenoise)
	for done < steps {
		done++
		sum += uint64(done)
		progress.Step(runner.Step{I: done, N: steps, Finite: true})
		if err := progress.Save(ctx, done, func() []byte { return binary.BigEndian.AppendUint64(nil, sum) }); err != nil {
			return runner.Result{}, err
		}
	}
	return runner.Result{}, nil
}

// This example runs a program under a keeper. It reports each step, saves checkpoints on request, and executes one
// order after another.
func ExampleServe() {
	if err := runner.Serve(context.Background(), counter{}); err != nil {
		fmt.Println(err)
	}
	// Output: GANGD_RUNNER_SOCKET is not set: this program was not started by a keeper
}
