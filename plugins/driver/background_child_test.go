package main

import (
	"fmt"
	"regexp"
	"strconv"
	"syscall"
	"testing"

	"github.com/gangd/gangd/internal/node/link/linkpb"
)

// The children inherit stdout and stderr, as in `tensorboard & train`.
func TestRankExit_BackgroundChildren(t *testing.T) {
	for name, end := range map[string]string{"success": "exit 0", "failure": "exit 1", "killed": "kill -9 $PPID $$"} {
		t.Run(name, func(t *testing.T) {
			l := newLab(t)
			c := l.wrappedScriptTask("parent", fmt.Sprintf(`sleep 900 & echo child $!; setsid sleep 900 & echo child $!; %s`, end))
			l.startGang(c, "")
			ended := l.awaitReport("the Ended report", isEnded).GetEnded()
			if succeeded := ended.Outcome == linkpb.Outcome_OUTCOME_SUCCEEDED; succeeded != (name == "success") {
				t.Errorf("unexpected Ended report: %v", ended)
			}
			children := regexp.MustCompile(`child (\d+)`).FindAllStringSubmatch(l.output(c.ID), -1)
			if len(children) < 2 {
				t.Fatalf("output: %s", l.output(c.ID))
			}
			for _, child := range children {
				pid, _ := strconv.Atoi(child[1])
				eventually(t, child[0]+" is gone", func() bool { return syscall.Kill(pid, 0) == syscall.ESRCH })
			}
		})
	}
}
