package command

import (
	"flag"
	"go/scanner"
	"go/token"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"testing"

	"github.com/gangd/gangd/internal/command/internal/cmdline"
	"github.com/gangd/gangd/internal/command/internal/terminal"
	"github.com/gangd/gangd/internal/jobspec"
)

const repositoryRoot = "../.."

// message is a string literal of several words in the product's source.
type message struct{ place, text string }

func productMessages(t *testing.T) []message {
	list := exec.CommandContext(t.Context(), "git", "ls-files", "gangd/*.go", "internal/*.go", "plugins/*.go", ":!*_test.go", ":!*.pb.go")
	list.Dir = repositoryRoot
	names, err := list.Output()
	noError(t, err)
	var messages []message
	for name := range strings.FieldsSeq(string(names)) {
		source, err := os.ReadFile(filepath.Join(repositoryRoot, name))
		noError(t, err)
		file := token.NewFileSet().AddFile(name, -1, len(source))
		var tokens scanner.Scanner
		tokens.Init(file, source, nil, 0)
		for at, kind, literal := tokens.Scan(); kind != token.EOF; at, kind, literal = tokens.Scan() {
			if text, _ := strconv.Unquote(literal); kind == token.STRING && strings.Contains(text, " ") {
				messages = append(messages, message{file.Position(at).String(), text})
			}
		}
	}
	return messages
}

var (
	// commandMention matches any opening quote, the word after "gangd", its options and placeholders, and any closing quote.
	commandMention = regexp.MustCompile("([`\"]?)\\bgangd ((?:model )?[a-z]+)((?: create| revoke| -[a-z][\\w=-]*| [A-Z%\\d][\\w%\\[\\]=@]*)*)([`\"]?)")
	optionMention  = regexp.MustCompile(` -([a-z][a-z-]*)`)
	settingMention = regexp.MustCompile(`(meta key )?\bgangd_(\w*[a-z0-9])\b( in a Nomad job)?`)
)

// Package docs checks the pages that messages name.
func TestMessages_NameCommandsAndSettingsThatExist(t *testing.T) {
	options := map[string]*flag.FlagSet{"help": cmdline.NewFlagSet("help")}
	for _, cmd := range allCommands() {
		adapter := cmdline.NewAdapter(t.Context(), new(terminal.Terminal), cmd)
		options[adapter.Description.Name] = adapter.Flags
	}
	var reference []byte // the other names that start with gangd_
	for _, page := range []string{"configuration", "metrics", "template"} {
		text, err := os.ReadFile(filepath.Join(repositoryRoot, "docs/reference", page+".md"))
		noError(t, err)
		reference = append(reference, text...)
	}
	documented := regexp.MustCompile(`gangd_\w+`).FindAllString(string(reference), -1)
	metaKeys := jobspec.MetaKeys()

	mentions := 0
	for _, m := range productMessages(t) {
		if !strings.Contains(m.text, "gangd") {
			continue
		}
		for _, match := range commandMention.FindAllStringSubmatch(m.text, -1) {
			flags := options[match[2]]
			named := optionMention.FindAllStringSubmatch(match[3], -1)
			if flags == nil {
				if match[1] != "" && match[4] != "" || len(named) > 0 { // otherwise gangd is the subject of a sentence
					t.Errorf("%s: there is no command %q", m.place, match[2])
				}
				continue
			}
			mentions++
			for _, option := range named {
				if flags.Lookup(option[1]) == nil && option[1] != "h" {
					t.Errorf("%s: gangd %s has no option -%s", m.place, match[2], option[1])
				}
			}
		}
		for _, match := range settingMention.FindAllStringSubmatch(m.text, -1) {
			mustBeMetaKey := match[1] != "" || match[3] != ""
			if !slices.Contains(metaKeys, match[2]) && (mustBeMetaKey || !slices.Contains(documented, "gangd_"+match[2])) {
				t.Errorf("%s: there is no meta key or setting gangd_%s", m.place, match[2])
			}
		}
	}
	if mentions < 100 {
		t.Errorf("found only %d mentions of commands", mentions)
	}
}
