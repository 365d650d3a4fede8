package command

import (
	"context"
	"encoding/json"
	"fmt"
	"io"
	"net/http"
	"net/http/httptest"
	"os"
	"os/signal"
	"strings"
	"sync/atomic"
	"syscall"
	"testing"
	"time"

	"github.com/gangd/gangd/gangd/client"
	"github.com/gangd/gangd/internal/api/rest"
	"github.com/gangd/gangd/internal/command/internal/commandtest"
	"github.com/gangd/gangd/internal/command/internal/exit"
	"github.com/gangd/gangd/internal/command/internal/terminal"
)

// runAgent serves one gang to `gangd run`. Its hook sees each request first, and may respond to it.
type runAgent struct {
	gang      client.Gang
	page      client.LogPage
	hook      func(route string, w http.ResponseWriter) (answered bool)
	cancelled atomic.Bool
}

func newRunAgent(state client.State) *runAgent {
	return &runAgent{
		gang: client.Gang{ID: "sea-00000000", State: state, Attempt: 1, GPUs: 1},
		page: client.LogPage{Lines: []client.LogLine{{Attempt: 1, Kind: client.LogStdout, Text: "row"}}, Cursor: "next", Complete: true},
		hook: func(string, http.ResponseWriter) bool { return false },
	}
}

func (a *runAgent) start(t *testing.T) (address string) {
	server := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		route := r.URL.Path[strings.LastIndexByte(r.URL.Path, '/')+1:]
		if a.hook(route, w) {
			return
		}
		var body any = a.gang
		switch route {
		case "gangs":
			body = client.Gangs{Gangs: []client.Gang{a.gang}, Total: 1}
		case "logs":
			body = a.page
			if r.FormValue("cursor") != "" {
				body = client.LogPage{Complete: true}
			}
		case "cancel", "save-and-cancel":
			a.cancelled.Store(true)
		case "events":
			event := client.EventStatus
			if a.gang.State.Terminal() {
				event = client.EventDone
			}
			fmt.Fprintf(w, "event: %s\ndata: ", event)
			defer fmt.Fprint(w, "\n")
		}
		_ = json.NewEncoder(w).Encode(body)
	}))
	t.Cleanup(server.Close)
	return server.URL
}

func runArgs(flags ...string) []string {
	return append(append([]string{"run", "-project="}, flags...), "--", "true")
}

func TestRun_CancelsAfterAnInterruptDuringTheSubmission(t *testing.T) {
	t.Parallel()
	for _, flags := range [][]string{nil, {"-detach"}, {"-checkpoint"}, {"-array", "0-1"}} {
		ctx, interrupt := context.WithCancel(t.Context())
		agent := newRunAgent(client.Queued)
		if len(flags) == 2 {
			agent.gang.Array = &client.ArrayElement{ID: "sea-00000000", Size: 2}
		}
		var requests atomic.Int32
		agent.hook = func(string, http.ResponseWriter) bool {
			interrupt()
			if requests.Add(1) == 2 { // the agent restarts during the first request to cancel
				panic(http.ErrAbortHandler)
			}
			return false
		}
		code, _, errOut := runCLI(ctx, session{args: runArgs(flags...), address: agent.start(t)})
		if code != exit.Interrupted || !agent.cancelled.Load() {
			t.Errorf("%v: exit %d, cancelled %t: %s", flags, code, agent.cancelled.Load(), errOut)
		}
	}
}

func TestRun_RepeatedSignalsDoNotAbandonTheCancel(t *testing.T) {
	ctx, stop := signal.NotifyContext(t.Context(), os.Interrupt, syscall.SIGTERM)
	defer stop()
	agent := newRunAgent(client.Queued)
	var requests atomic.Int32
	agent.hook = func(route string, w http.ResponseWriter) bool {
		if route == "events" || route == "cancel" && requests.Add(1) == 1 {
			_ = syscall.Kill(os.Getpid(), syscall.SIGTERM)
			w.WriteHeader(http.StatusBadGateway)
			return true
		}
		return false
	}
	code, _, errOut := runCLI(ctx, session{args: runArgs(), address: agent.start(t)})
	if code != exit.Interrupted || !agent.cancelled.Load() {
		t.Errorf("exit %d, cancelled %t: %s", code, agent.cancelled.Load(), errOut)
	}
}

// stuckPipe interrupts the command at its first write, which does not return before the test ends.
type stuckPipe struct {
	t         *testing.T
	interrupt func()
}

func (p *stuckPipe) Write([]byte) (int, error) {
	p.interrupt()
	<-p.t.Context().Done()
	return 0, io.ErrClosedPipe
}

func TestRun_CancelsWhileItsReaderIsStuck(t *testing.T) {
	t.Parallel()
	ctx, interrupt := context.WithCancel(t.Context())
	agent := newRunAgent(client.Running)
	term := &terminal.Terminal{In: strings.NewReader(""), Out: &stuckPipe{t, interrupt}, Err: io.Discard, Now: time.Now, Getenv: commandtest.AddressOnly(agent.start(t))}
	if code := execute(ctx, term, runArgs()); code != exit.Interrupted || !agent.cancelled.Load() {
		t.Errorf("exit %d, cancelled %t", code, agent.cancelled.Load())
	}
}

func TestRun_InterruptDuringTheUploadPrintsTheDownloadCommand(t *testing.T) {
	ctx, interrupt := context.WithCancel(t.Context())
	agent := newRunAgent(client.Finishing)
	agent.hook = func(route string, w http.ResponseWriter) bool {
		interrupt()
		if route == "cancel" {
			rest.WriteJSON(w, http.StatusConflict, map[string]any{"error": map[string]any{"code": client.CodeEnded, "message": "its work is done"}})
		}
		return route == "cancel"
	}
	code, _, errOut := runCLI(ctx, session{args: runArgs(), address: agent.start(t)})
	if code != exit.Interrupted || !strings.Contains(errOut, "upload of its files continues") || !strings.Contains(errOut, "gangd download sea-00000000 PATH") {
		t.Errorf("exit %d: %s", code, errOut)
	}
}
