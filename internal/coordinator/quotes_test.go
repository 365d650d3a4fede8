package coordinator

import (
	"strings"
	"testing"

	"github.com/gangd/gangd/internal/coordinator/msg"
	"github.com/gangd/gangd/internal/gang"
)

func TestRunnerError_MessageIsQuotedWhateverItsClass(t *testing.T) {
	for _, class := range []string{"internal", "c10::Error", `Error ("a")`, gang.ClassExit} {
		w, id, keepers := runWithoutProgramRetry(t)
		w.send(msg.KeeperError{Keeper: keepers[0].id(), Run: keepers[0].run, Class: class, Message: "private"})
		w.await(id, gang.Failed)
		why := w.core.gangs.Get(id).Why()
		if !strings.Contains(why, "private") || strings.Contains(gang.WithoutQuotes(why), "private") {
			t.Errorf("the reason is %q, and a viewer reads %q; want the message only in the first", why, gang.WithoutQuotes(why))
		}
	}
}
