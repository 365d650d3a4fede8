package command

import (
	"fmt"
	"strings"

	"github.com/hashicorp/cli"

	"github.com/gangd/gangd/gangd/client"
)

// commandGroup is one list in "gangd -h".
type commandGroup struct {
	title string
	// names lists the group's commands, in the order in which a new user needs them.
	names []string
}

// commandGroups lists the sections of "gangd -h". It must name each command exactly once, which a test checks.
var commandGroups = []commandGroup{
	{"Common commands", []string{"run", "submit", "video", "status", "logs", "cancel", "download"}},
	{"Gang commands", []string{"exec", "forward", "wait", "cat", "rerun", "delete", "validate", "model", "webhooks"}},
	{"Queue commands", []string{"explain", "plan", "update", "reorder", "hold", "pause", "release", "shares", "usage"}},
	{"Cluster commands", []string{"dev", "agent", "nodes", "pools", "whatif", "doctor", "check", "quarantine", "maintenance", "token"}},
	{"Other commands", []string{"sim", "trace", "moderate", "fingerprint", "version"}},
}

// help returns the text of "gangd -h": the commands by group, and the help topics.
func help(commands map[string]cli.CommandFactory) string {
	var b strings.Builder
	b.WriteString("Usage: gangd [--version] [--help] <command> [<args>]\n")
	for _, group := range commandGroups {
		fmt.Fprintf(&b, "\n%s:\n", group.title)
		for _, name := range group.names {
			if factory := commands[name]; factory != nil {
				c, _ := factory() // the factories never fail
				fmt.Fprintf(&b, "    %-15s%s\n", name, c.Synopsis())
			}
		}
	}
	b.WriteString("\nTopics for \"gangd help TOPIC\":\n" + topicList() + "\n" +
		"Run \"gangd COMMAND -h\" for help on a command. Set the agent address with -address or\n" +
		"GANGD_ADDR. The default is " + client.DefaultAddress + ".\n" +
		"Run \"gangd -autocomplete-install\" to set up shell completion.")
	return b.String()
}
