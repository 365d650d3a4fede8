package main

import (
	"bufio"
	"encoding/json"
	"fmt"
	"net"
	"os"
	"os/exec"
	"slices"
	"strings"
	"syscall"
	"testing"

	"github.com/gangd/gangd/internal/node/link/linkpb"
	"github.com/gangd/gangd/internal/node/runner"
	"github.com/gangd/gangd/plugins/driver/process"
)

// serveEngine acts as a rank whose child runs in a separate session and ignores SIGTERM. ON_CANCEL selects its
// reaction to a cancel order: "exit" exits, an empty value ignores the order, and any other value holds the JSON
// fields of the reply.
func serveEngine() error {
	engine := exec.Command("/bin/sh", "-c", "trap '' TERM HUP; echo; exec sleep 600")
	engine.SysProcAttr = &syscall.SysProcAttr{Setsid: true}
	started, err := engine.StdoutPipe()
	if err != nil {
		return err
	}
	if err := engine.Start(); err != nil {
		return err
	}
	if _, err := started.Read(make([]byte, 1)); err != nil {
		return err
	}
	conn, err := net.Dial("unix", os.Getenv(runner.EnvSocket))
	if err != nil {
		return err
	}
	fmt.Fprintln(conn, `{"type":"hello","protocol":1,"local_rank":0,"pid":1}`+"\n"+`{"type":"ready"}`)
	for lines := bufio.NewScanner(conn); lines.Scan(); {
		var order struct{ Type string }
		switch reaction := os.Getenv("ON_CANCEL"); {
		case json.Unmarshal(lines.Bytes(), &order) != nil || order.Type != "cancel" || reaction == "":
		case reaction == "exit":
			return nil
		default:
			fmt.Fprintf(conn, `{"gang":"sea-1","attempt":1,%s}`+"\n", reaction)
		}
	}
	return nil
}

func TestStopTimeout_GPUsWaitForAReplyOrTheLastProcess(t *testing.T) {
	const cancelled = `"type":"error","class":"cancelled","message":"stopped"`
	for name, c := range map[string]struct {
		timeout, reaction string
		outcome           linkpb.Outcome
	}{
		"answers":             {"10m", cancelled, linkpb.Outcome_OUTCOME_YIELDED},
		"stays silent":        {"100ms", "", linkpb.Outcome_OUTCOME_CANCELLED},
		"exits":               {"10m", "exit", linkpb.Outcome_OUTCOME_RANK_LOST},
		"retires":             {"10m", cancelled + `,"retire":true`, linkpb.Outcome_OUTCOME_YIELDED},
		"retires with result": {"10m", `"type":"result","retire":true`, linkpb.Outcome_OUTCOME_YIELDED},
		"fails":               {"10m", `"type":"error","class":"engine","message":"stuck"`, linkpb.Outcome_OUTCOME_YIELDED},
	} {
		t.Run(name, func(t *testing.T) {
			l := newLab(t)
			task := l.task("engine", fmt.Sprintf("processes = \"node\"\nstop_timeout = %q", c.timeout))
			task.Env["ON_CANCEL"] = c.reaction
			l.startGang(task, "")
			var all []process.Ref
			eventually(t, "the rank and its engine run", func() bool { all = l.allProcesses(task.ID); return len(all) == 2 })
			l.order(&linkpb.KeeperOrder{Order: &linkpb.KeeperOrder_Yield{Yield: &linkpb.Yield{Gang: "sea-1", Attempt: 1, WithinMillis: 1}}})
			ended := l.awaitReport("the Ended report", isEnded).GetEnded()
			if ended.Outcome != c.outcome || ended.Closing == (name == "answers") {
				t.Fatalf("unexpected Ended report: %v", ended)
			}
			if ended.Closing {
				l.awaitReport("the Closed report", isClosed)
				if slices.ContainsFunc(all, process.Ref.Alive) {
					t.Errorf("one of %v outlived the lane", all)
				}
				return
			}
			env := strings.TrimSpace(l.execInLane(task, "echo $GANGD_STOP_TIMEOUT_MS $GANGD_GPUS_PER_NODE $LOCAL_WORLD_SIZE"))
			if env != "600000 2 1" || !all[0].Alive() || !all[1].Alive() {
				t.Errorf("the environment is %q, or one of %v has ended", env, all)
			}
		})
	}
}
