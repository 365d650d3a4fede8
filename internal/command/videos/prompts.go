package videos

import (
	"context"
	"errors"
	"fmt"
	"io"
	"os"
	"strings"
	"unicode"

	"github.com/gangd/gangd/internal/command/internal/cmdline"
	"github.com/gangd/gangd/internal/command/internal/display"
	"github.com/gangd/gangd/internal/command/internal/terminal"
	"github.com/gangd/gangd/internal/textfile"
)

// maxPromptsBytes limits a prompts file. It fits about 100,000 long prompts.
const maxPromptsBytes = 64 << 20

// prompt is the text of one video.
type prompt struct {
	text string
	// line is the prompt's line in its file, starting at 1. It is 0 for a prompt on the command line.
	line int
}

func promptOfArgument(arg string) ([]prompt, error) {
	switch {
	case textfile.IndexInvalid([]byte(arg)) >= 0:
		return nil, errors.New("the prompt is not UTF-8")
	case cleanPrompt(arg) == "":
		return nil, errors.New("the prompt is empty")
	}
	return []prompt{{text: cleanPrompt(arg)}}, nil
}

// readPromptsFile reads a file, or standard input for "-". It returns when ctx ends, even if the read is blocked.
func readPromptsFile(ctx context.Context, t *terminal.Terminal, path string) ([]prompt, error) {
	var src []byte
	done := make(chan error, 1)
	go func() {
		var err error
		src, err = readLimited(t, path)
		done <- err
	}()
	select {
	case <-ctx.Done():
		return nil, ctx.Err()
	case err := <-done:
		if err != nil {
			return nil, fmt.Errorf("cannot read the prompts: %w", err)
		}
		return parsePrompts(cmdline.FileName(path), src)
	}
}

func readLimited(t *terminal.Terminal, path string) ([]byte, error) {
	in := t.In
	if path != "-" {
		file, err := os.Open(path)
		if err != nil {
			return nil, err
		}
		defer file.Close()
		in = file
	}
	src, err := io.ReadAll(io.LimitReader(in, maxPromptsBytes+1))
	if len(src) > maxPromptsBytes {
		return nil, fmt.Errorf("%s exceeds %d MiB: split it", cmdline.FileName(path), maxPromptsBytes>>20)
	}
	return src, err
}

// parsePrompts returns a prompt for each line that is not blank. name is the file's name in errors.
func parsePrompts(name string, src []byte) ([]prompt, error) {
	var prompts []prompt
	number := 0
	for line := range strings.Lines(string(textfile.Normalize(src))) {
		number++
		if textfile.IndexInvalid([]byte(line)) >= 0 {
			return nil, fmt.Errorf("%s:%d: the line is not UTF-8, or has a NUL byte: save the file as plain text in UTF-8", name, number)
		}
		if text := cleanPrompt(line); text != "" {
			prompts = append(prompts, prompt{text: text, line: number})
		}
	}
	if len(prompts) == 0 {
		return nil, fmt.Errorf("%s has no prompts", name)
	}
	return prompts, nil
}

// cleanPrompt replaces the no-break spaces of text that was pasted from a web page, which a model would read as other
// tokens. It also removes color codes, as from grep, and the spaces and control characters around the prompt. Those
// include the zero-width space, and the byte-order mark of a file that was appended to another.
func cleanPrompt(text string) string {
	text = strings.ReplaceAll(text, "\u00a0", " ")
	return strings.TrimFunc(display.StripColors(text), func(r rune) bool {
		return unicode.IsSpace(r) || unicode.IsControl(r) || r == '\u200b' || r == '\ufeff'
	})
}
