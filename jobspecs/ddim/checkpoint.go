package main

import (
	"fmt"

	"github.com/gangd/gangd/internal/node/runner"
	"github.com/gangd/gangd/jobspecs/ddim/sampler"
)

// restore assembles this rank's state from the shards of a checkpoint, which a different number of ranks may have
// written. It reads only the shards that the order lists, and verifies their sizes and checksums. It returns nil if
// the order has no checkpoint.
func (r *run) restore() (*sampler.State, error) {
	resume := r.order.Resume
	if resume == nil {
		return nil, nil
	}
	first, frames := r.frameRange(r.order.Rank)
	var states []*sampler.State
	for _, shard := range resume.Shards {
		state, err := readShard(shard)
		if err != nil {
			return nil, &runner.Error{Class: runner.ClassBadCheckpoint, Message: err.Error()}
		}
		states = append(states, state)
	}
	state, err := sampler.Assemble(states, first, frames)
	if err == nil && state.Step != resume.Step {
		err = fmt.Errorf("%w: the shards are of step %d, the checkpoint is of step %d", sampler.ErrState, state.Step, resume.Step)
	}
	if err != nil {
		return nil, &runner.Error{Class: runner.ClassBadCheckpoint, Message: err.Error()}
	}
	return state, nil
}

func readShard(shard runner.Shard) (*sampler.State, error) {
	data, err := shard.Read()
	if err != nil {
		return nil, err
	}
	state, err := sampler.DecodeState(data)
	if err != nil {
		return nil, fmt.Errorf("read rank %d's shard %s: %w", shard.Rank, shard.Path, err)
	}
	return state, nil
}
