package e2e

import (
	"fmt"
	"regexp"
	"slices"
	"strings"
	"testing"
)

// pageBlock is a fenced code block of the manual. Its info string selects what TestManual does with it:
//
//	sh               runs it. A block that is only `gangd dev` runs in the background, unprivileged unless it has sudo.
//	hcl title="NAME" writes it to the file NAME, in any language.
//	text output      requires its lines in the output of the last block that ran.
//
// Other blocks, such as `sh norun`, are ignored.
type pageBlock struct {
	line       int
	info, text string
	// section is the heading above the block, in lower case and with underscores between its words.
	section string
}

var (
	headingLine = regexp.MustCompile(`^#+ `)
	headingWord = regexp.MustCompile(`[a-z0-9]+`)
	fileTitle   = regexp.MustCompile(`title="([^"]+)"`)
	devCommand  = regexp.MustCompile(`^(sudo env "PATH=\$PATH" )?(gangd dev(?: .*)?)\n$`)
	// varyingText matches the text that differs between runs: an ellipsis, the random part of an ID, a number with
	// its unit, or padding.
	varyingText = regexp.MustCompile(`\s*\.\.\.\s*|[-_][0-9a-z]{8,}\b|\d[\d.,]*(?:ms|s| ?[KMG]?i?B)?|\s+`)
)

func pageBlocks(page string) (blocks []pageBlock) {
	var open *pageBlock
	var indent, section string
	for n, line := range strings.Split(page, "\n") {
		margin, info, isFence := strings.Cut(line, "```")
		isFence = isFence && strings.TrimSpace(margin) == ""
		switch {
		case isFence && open == nil:
			open = &pageBlock{line: n + 1, info: info, section: section}
			indent = margin
		case isFence:
			blocks = append(blocks, *open)
			open = nil
		case open != nil:
			open.text += strings.TrimPrefix(line, indent) + "\n"
		case headingLine.MatchString(line):
			section = strings.Join(headingWord.FindAllString(strings.ToLower(line), -1), "_")
		}
	}
	return blocks
}

func (b pageBlock) isCommand() bool { return b.info == "sh" }

func (b pageBlock) startsCluster() bool { return b.isCommand() && devCommand.MatchString(b.text) }

// script returns the shell commands for the block, or "".
func (b pageBlock) script() string {
	switch title := fileTitle.FindStringSubmatch(b.info); {
	case title != nil:
		return fmt.Sprintf("install -D -m 644 /dev/stdin '%s' <<'END_OF_BLOCK'\n%sEND_OF_BLOCK", title[1], b.text)
	case b.startsCluster():
		command := devCommand.FindStringSubmatch(b.text)
		user := nobodyID
		if command[1] != "" {
			user = 0
		}
		return fmt.Sprint("other_terminal ", user, " ", command[2])
	case b.isCommand():
		return b.text
	}
	return ""
}

// missingLine returns the first line of shown that printed lacks, or "" if printed has them all in the same order.
func missingLine(shown, printed string) string {
	rest := strings.Split(printed, "\n")
	for line := range strings.Lines(shown) {
		line = strings.TrimSpace(line)
		if line == "" || line == "..." {
			continue
		}
		i := slices.IndexFunc(rest, linePattern(line).MatchString)
		if i < 0 {
			return line
		}
		rest = rest[i+1:]
	}
	return ""
}

func linePattern(line string) *regexp.Regexp {
	pattern := ""
	end := 0
	for _, at := range varyingText.FindAllStringIndex(line, -1) {
		pattern += regexp.QuoteMeta(line[end:at[0]])
		end = at[1]
		switch part := strings.TrimSpace(line[at[0]:at[1]]); {
		case part == "":
			pattern += `\s+`
		case part == "...":
			pattern += `.*`
		case part[0] == '-' || part[0] == '_':
			pattern += `[-_][0-9a-z]+`
		default:
			pattern += `\d[\d.,hms]*(?: ?[KMG]?i?B)?`
		}
	}
	return regexp.MustCompile(pattern + regexp.QuoteMeta(line[end:]))
}

func TestMissingLine_ToleratesOnlyWhatVaries(t *testing.T) {
	const printed = "==> boat-kj0rs97s accepted: 4 GPUs\n   +0.9s  running\nsucceeded after 1m2s, 3.1 KiB\n"
	for shown, want := range map[string]string{
		"==> boat-abcdefgh accepted: 4 GPUs\n...\n+12.5s running\n": "",
		"succeeded after 900ms, 12 B\n":                             "",
		"==> ... 4 GPUs\n":                                          "",
		"==> ship-kj0rs97s accepted: 4 GPUs\n":                      "==> ship-kj0rs97s accepted: 4 GPUs",
		"+0.9s running\naccepted\n":                                 "accepted",
	} {
		if got := missingLine(shown, printed); got != want {
			t.Errorf("missingLine(%q) = %q, want %q", shown, got, want)
		}
	}
}
