package command

import (
	"fmt"
	"net/http"
	"sync/atomic"
	"testing"

	"github.com/gangd/gangd/gangd/client"
	"github.com/gangd/gangd/internal/command/internal/exit"
)

func TestLogs_ExitWithZeroOnlyIfNoLineIsMissing(t *testing.T) {
	for _, args := range [][]string{runArgs(), {"submit", "-logs", "-"}, {"logs", "sea-00000000"}, {"logs", "-f", "sea-00000000"}} {
		for fault, want := range map[string]int{"none": exit.OK, "dropped": exit.Refused, "refused": exit.Refused} {
			agent := newRunAgent(client.Succeeded)
			agent.page.LinesMissing = fault == "dropped"
			agent.hook = func(route string, w http.ResponseWriter) bool {
				if route != "logs" || fault != "refused" {
					return false
				}
				w.WriteHeader(http.StatusUnauthorized)
				fmt.Fprint(w, `{"error": {"message": "the token has expired"}}`)
				return true
			}
			if code, _, errOut := runCLI(t.Context(), session{args: args, stdin: testGangHCL, address: agent.start(t)}); code != want {
				t.Errorf("%v, fault %s: exit %d, want %d: %s", args, fault, code, want, errOut)
			}
		}
	}
}

func TestRun_WaitsForLogsDuringAnOutageAfterTheGangsEnd(t *testing.T) {
	t.Parallel()
	agent := newRunAgent(client.Succeeded)
	var requests atomic.Int32
	agent.hook = func(route string, _ http.ResponseWriter) bool {
		if route == "logs" && requests.Add(1) <= 2 {
			panic(http.ErrAbortHandler)
		}
		return false
	}
	if code, out, errOut := runCLI(t.Context(), session{args: runArgs(), address: agent.start(t)}); code != exit.OK || out != "row\n" {
		t.Errorf("exit %d, output %q: %s", code, out, errOut)
	}
}
