package plugin

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"sync/atomic"
	"time"

	"google.golang.org/grpc"

	"github.com/gangd/gangd/internal/nomad/plugin/proto/driverpb"
)

// execChunkBytes limits the amount of a command's output in one message.
const execChunkBytes = 32 << 10

func (s *driverServer) ExecTask(
	ctx context.Context, request *driverpb.ExecTaskRequest,
) (*driverpb.ExecTaskResponse, error) {
	result, err := s.plugin.ExecTask(ctx, request.GetTaskId(), request.GetCommand(), request.GetTimeout().AsDuration())
	if err != nil {
		return nil, wireError(ctx, err)
	}
	return &driverpb.ExecTaskResponse{Stdout: result.Stdout, Stderr: result.Stderr, Result: exitToWire(result.Exit)}, nil
}

type execServer = grpc.BidiStreamingServer[driverpb.ExecTaskStreamingRequest, driverpb.ExecTaskStreamingResponse]

// ExecTaskStreaming supports neither a terminal nor input. It sends the output once the command has ended.
func (s *driverServer) ExecTaskStreaming(stream execServer) error {
	ctx := stream.Context()
	first, err := stream.Recv()
	if err != nil {
		return wireError(ctx, fmt.Errorf("receive the exec request: %w", err))
	}
	setup := first.GetSetup()
	if setup == nil {
		return wireError(ctx, errors.New("execute in a task: the first message is not a setup"))
	}
	if setup.GetTty() {
		return wireError(ctx, errors.New("the gang driver has no terminal: use gangd exec, or nomad alloc exec -i=false -t=false"))
	}
	hadInput := discardInput(stream)
	result, err := s.plugin.ExecTask(ctx, setup.GetTaskId(), setup.GetCommand(), 0)
	if err != nil {
		// Also print the error on stderr, because Nomad's CLI shows a long error only as "unexpected EOF".
		_ = stream.Send(&driverpb.ExecTaskStreamingResponse{Stderr: &driverpb.ExecTaskStreamingIOOperation{Data: fmt.Appendln(nil, err)}})
		return wireError(ctx, err)
	}
	if hadInput() {
		result.Stderr = append(result.Stderr, "\nthe gang driver discarded any input: use gangd exec, or -i=false\n"...)
	}
	for _, message := range execToWire(result) {
		if err := stream.Send(message); err != nil {
			return wireError(ctx, err)
		}
	}
	return nil
}

// discardInput drains stdin, and returns a function that reports whether there was any input. That function waits up
// to a second for the end of the input, because a command can exit before its input arrives.
func discardInput(stream execServer) func() bool {
	var seen atomic.Bool
	ended := make(chan struct{})
	go func() {
		defer close(ended)
		for in, err := stream.Recv(); err == nil && !in.GetStdin().GetClose(); in, err = stream.Recv() {
			seen.CompareAndSwap(false, len(in.GetStdin().GetData()) > 0)
		}
	}()
	return func() bool {
		select {
		case <-ended:
			return seen.Load()
		case <-time.After(time.Second):
			return true // input may still come
		}
	}
}

func execToWire(result ExecResult) (messages []*driverpb.ExecTaskStreamingResponse) {
	type response = driverpb.ExecTaskStreamingResponse
	type operation = driverpb.ExecTaskStreamingIOOperation
	for chunk := range slices.Chunk(result.Stdout, execChunkBytes) {
		messages = append(messages, &response{Stdout: &operation{Data: chunk}})
	}
	for chunk := range slices.Chunk(result.Stderr, execChunkBytes) {
		messages = append(messages, &response{Stderr: &operation{Data: chunk}})
	}
	return append(messages,
		&response{Stdout: &operation{Close: true}},
		&response{Stderr: &operation{Close: true}},
		&response{Exited: true, Result: exitToWire(result.Exit)})
}
