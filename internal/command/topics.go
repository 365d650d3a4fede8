package command

import (
	"embed"
	"fmt"
	"strings"
)

// topicFiles hold the help that applies to several commands. A file's first line is its title.
//
//go:embed topics/*.txt
var topicFiles embed.FS

var topicNames = []string{"environment", "ids", "output", "trace-formats", "reports"}

// topic returns what "gangd help NAME" prints, or "" if there is no such topic.
func topic(name string) string {
	text, _ := topicFiles.ReadFile("topics/" + name + ".txt")
	return string(text)
}

func topicList() string {
	var b strings.Builder
	for _, name := range topicNames {
		title, _, _ := strings.Cut(topic(name), "\n")
		fmt.Fprintf(&b, "    %-15s%s\n", name, title)
	}
	return b.String()
}
