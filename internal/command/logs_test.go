package command

import (
	"context"

	"github.com/gangd/gangd/internal/command/internal/commandtest"
	"github.com/gangd/gangd/internal/gang"
)

// failedLogs serves two attempts, one per page, of a gang whose rank 1 failed.
type failedLogs struct{}

func (failedLogs) Read(_ context.Context, _ *gang.Record, q gang.LogQuery) (gang.LogPage, error) {
	if q.Cursor == "" {
		return gang.LogPage{Attempt: 1, Cursor: "next", More: true, Lines: []gang.LogLine{{Time: commandtest.Now, Kind: gang.LogStdout, Text: "\x1b[1mstep 1"}}}, nil
	}
	return gang.LogPage{Attempt: 2, Complete: true, Lines: []gang.LogLine{{Time: commandtest.Now, Rank: 1, Kind: gang.LogFailed, Text: "exited with code 1"}}}, nil
}

func (failedLogs) FirstFailure(context.Context, *gang.Record, int) (*gang.RankFailure, error) {
	return &gang.RankFailure{Rank: 1, Time: commandtest.Now, Message: "exited with code 1", Traceback: []string{"Traceback (most recent call last):", "ValueError: empty batch"}}, nil
}
