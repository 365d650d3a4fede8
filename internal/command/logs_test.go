package command

import (
	"context"

	"github.com/gangd/gangd/gangd/client"
	"github.com/gangd/gangd/internal/command/internal/commandtest"
	"github.com/gangd/gangd/internal/gang"
	"github.com/gangd/gangd/internal/gang/ganginfo"
)

// failedLogs serves two attempts, one per page, of a gang whose rank 1 failed.
type failedLogs struct{}

func (failedLogs) Read(_ context.Context, _ *gang.Record, q client.LogQuery) (ganginfo.LogPage, error) {
	if q.Cursor == "" {
		return ganginfo.LogPage{Attempt: 1, Cursor: "next", More: true, Lines: []gang.LogLine{{Time: commandtest.Now, Kind: gang.LogStdout, Text: "\x1b[1mstep 1"}}}, nil
	}
	return ganginfo.LogPage{Attempt: 2, Complete: true, Lines: []gang.LogLine{{Time: commandtest.Now, Rank: 1, Kind: gang.LogFailed, Text: "exited with code 1"}}}, nil
}

func (failedLogs) FirstFailure(context.Context, *gang.Record, int) (*ganginfo.RankFailure, error) {
	return &ganginfo.RankFailure{Rank: 1, Time: commandtest.Now, Message: "exited with code 1", Traceback: []string{"Traceback (most recent call last):", "ValueError: empty batch"}}, nil
}
