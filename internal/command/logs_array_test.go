package command

import (
	"context"
	"encoding/json"
	"fmt"
	"net/http/httptest"
	"slices"
	"strings"
	"sync/atomic"
	"testing"

	"github.com/hashicorp/go-hclog"
	"github.com/prometheus/client_golang/prometheus"

	"github.com/gangd/gangd/gangd/client"
	"github.com/gangd/gangd/internal/api"
	"github.com/gangd/gangd/internal/command/internal/commandtest"
	"github.com/gangd/gangd/internal/command/internal/exit"
	"github.com/gangd/gangd/internal/command/internal/logstream"
	"github.com/gangd/gangd/internal/gang"
	"github.com/gangd/gangd/internal/gang/ganginfo"
	"github.com/gangd/gangd/internal/store/blob"
	"github.com/gangd/gangd/internal/store/ranklog"
)

const sweepSize = 40

// sweepScheduler is an array that is queued when it is submitted, and has ended when it is next seen. Element 1 has failed
// twice, and the last was cancelled before it started.
type sweepScheduler struct{ *arrayScheduler }

func (sched sweepScheduler) Submit(context.Context, []gang.Spec) ([]ganginfo.Status, error) {
	queued := slices.Clone(sched.gangs)
	for i := range queued {
		queued[i].State = gang.Queued
		queued[i].Attempt = 0
	}
	return queued, nil
}

func startSweep(t *testing.T) (address string) {
	store, err := blob.Open(t.Context(), "file://"+t.TempDir())
	if err != nil {
		t.Fatal(err)
	}
	sched := sweepScheduler{&arrayScheduler{fakeScheduler: new(fakeScheduler)}}
	for i := range sweepSize + 1 {
		g := gang.Record{
			ID: endedArray.Element(i), State: gang.Succeeded, Attempt: 1, GPUs: 1, Accepted: commandtest.MillisAfter(0),
			Array: &gang.ArrayElement{ID: endedArray, Index: i, Size: sweepSize + 1},
		}
		switch i {
		case 1:
			g.State = gang.Failed
			g.Attempt = 2
			g.Attempts = []gang.Attempt{{N: 1}, {N: 2}}
		case sweepSize:
			g.State = gang.Cancelled
			g.Attempt = 0
		}
		for attempt := 1; attempt <= g.Attempt; attempt++ {
			log := ranklog.NewWriter(ranklog.Prefix(g.ID, g.Accepted, attempt), 0)
			log.Event(0, gang.LogStdout, fmt.Sprintf("began %d\nended %d", attempt, i))
			if g.State == gang.Failed {
				log.Event(0, gang.LogStderr, "panic: diverged")
				log.Event(0, gang.LogFailed, "exited with code 2")
			}
			log.Close()
			if err := log.Run(t.Context(), store); err != nil {
				t.Fatal(err)
			}
		}
		sched.gangs = append(sched.gangs, ganginfo.Status{Record: g})
	}
	logs := &limitedLogs{Logs: ranklog.Reader{Store: store}, t: t}
	agent, err := api.New(api.Options{Scheduler: sched, Arrays: sched, Logs: logs, Registry: prometheus.NewRegistry(), Log: hclog.NewNullLogger()})
	if err != nil {
		t.Fatal(err)
	}
	server := httptest.NewServer(agent.Handler())
	t.Cleanup(server.Close)
	return server.URL
}

// limitedLogs fails the test if a command has too many reads in progress.
type limitedLogs struct {
	api.Logs
	t       *testing.T
	reading atomic.Int32
}

func (l *limitedLogs) Read(ctx context.Context, g *gang.Record, q client.LogQuery) (ganginfo.LogPage, error) {
	defer l.reading.Add(-1)
	if n := l.reading.Add(1); n > logstream.MaxReads {
		l.t.Errorf("%d reads are in progress, want at most logstream.MaxReads", n)
	}
	return l.Logs.Read(ctx, g, q)
}

func TestLogs_Array(t *testing.T) {
	address := startSweep(t)
	last := string(endedArray.Element(sweepSize - 1))
	failed := string(endedArray.Element(1))
	for command, c := range map[string]struct {
		lines int
		has   string
	}{
		"logs draft":                    {2*sweepSize + 2, last + " rank 0 | began 1\n" + last + " rank 0 | ended 39\n"},
		"logs -f draft":                 {2*sweepSize + 2, failed + " rank 0 | began 2\n"},
		"logs -tail 1 draft":            {sweepSize, last + " rank 0 | ended 39\n"},
		"logs -f -tail 1 -rank 0 draft": {sweepSize, last + " rank 0 | ended 39\n"},
		"logs -f -attempt 2 draft":      {4, failed + " rank 0 | began 2\n"},
		"logs -json -tail 1 draft":      {sweepSize, `{"gang":"` + last + `","time_ms":`},
		"logs -failure draft":           {2, "Attempt 2 of " + failed + " failed"},
		"logs -tail 1 " + last:          {1, "rank 0 | ended 39\n"},
	} {
		code, out, errOut := runCLI(t.Context(), session{args: strings.Fields(command), address: address})
		if code != exit.OK || strings.Count(out, "\n") != c.lines || !strings.Contains(out, c.has) {
			t.Errorf("%s: exit %d, want %d lines with %q:\n%s%s", command, code, c.lines, c.has, out, errOut)
		}
	}
}

func TestSubmit_StreamsEveryAttemptOfEveryElement(t *testing.T) {
	const request = `{"name": "draft", "template": "ddim", "gpus": 1, "array": "0-40"}`
	_, out, errOut := runCLI(t.Context(), session{args: []string{"submit", "-logs", "-json", "-"}, stdin: request, address: startSweep(t)})
	if !json.Valid([]byte(out)) || strings.Count(errOut, "| began 1\n") != sweepSize || strings.Count(errOut, "| began 2\n") != 1 {
		t.Errorf("stdout:\n%s\nstderr:\n%s", out, errOut)
	}
}
