package command

import (
	"strings"
	"testing"

	"github.com/gangd/gangd/internal/command/internal/terminal"
)

func TestHelp_ListsEveryCommandOnce(t *testing.T) {
	_, out, _ := runCLI(t.Context(), session{args: []string{"-h"}})
	lists, _, _ := strings.Cut(out, "\nTopics")
	for name := range commands(t.Context(), new(terminal.Terminal)) {
		if isSubcommand := strings.Contains(name, " "); isSubcommand {
			continue
		}
		if n := strings.Count(lists, "\n    "+name+" "); n != 1 {
			t.Errorf("gangd -h lists %s %d times: name it once in commandGroups", name, n)
		}
	}
}
