package machine

import (
	"errors"
	"strings"
	"testing"

	"github.com/gangd/gangd/internal/gang"
	"github.com/gangd/gangd/internal/node/runner"
)

// checkQuoted checks that the message contains the word "private", and that the task event derived from it does not.
func checkQuoted(t *testing.T, message string) {
	t.Helper()
	event := gang.WithoutQuotes(message)
	if !strings.Contains(message, "private") || strings.Contains(event, "private") {
		t.Errorf("%q becomes the task event %q", message, event)
	}
}

func TestTaskEvents_OmitARunnersMessageWhateverItsClass(t *testing.T) {
	for _, class := range []string{"internal", "c10::Error", `Error ("a")`, gang.ClassExit} {
		checkQuoted(t, describeFailure(0, runner.Error{Class: runnerClass(class), Message: "private"}))
	}
}

func TestTaskEvents_OmitTheErrorOfASave(t *testing.T) {
	s := saves{out: &outbox{}, order: runOf("sea-1", 1), ranks: 1}
	s.begin(4)
	s.fail(errors.New("open private.pt: permission denied"))
	checkQuoted(t, s.out.actions[0].(EmitTaskEvent).Message)
}
