package moderate

import (
	"bufio"
	"context"
	"encoding/json"
	"errors"
	"flag"
	"fmt"
	"iter"
	"strings"

	"github.com/gangd/gangd/internal/command/internal/cmdline"
	"github.com/gangd/gangd/internal/command/internal/exit"
	"github.com/gangd/gangd/internal/command/internal/terminal"
	"github.com/gangd/gangd/internal/textfile"
	"github.com/gangd/gangd/internal/video/moderation"
)

// moderatedPrompt is the result for one prompt.
type moderatedPrompt struct {
	Prompt   string        `json:"prompt"`
	Rejected bool          `json:"rejected"`
	Matches  []promptMatch `json:"matches"`
}

type promptMatch struct {
	Category string `json:"category"`
	Rule     string `json:"rule"`
	Text     string `json:"text"`
}

// Command implements "gangd moderate".
type Command struct {
	tenant, negative string
	asJSON           bool
}

// Describe returns the command's name and help text.
func (*Command) Describe() cmdline.Description {
	return cmdline.Description{
		Name:      "moderate",
		Arguments: " POLICY [PROMPT...]",
		Synopsis:  "Test prompts against a moderation policy",
		Text: "Shows which terms and patterns of a policy file match each prompt. Without a PROMPT,\n" +
			"reads one per line from standard input. Does not require an agent, and does not call\n" +
			"the classifier.\n\n" +
			"Exits with 0 if all prompts are accepted, 1 if any is rejected, and 2 if an input is\n" +
			"invalid or the policy has no rules.",
	}
}

// Flags declares the command's options.
func (cmd *Command) Flags(_ *terminal.Terminal, flags *flag.FlagSet) {
	flags.StringVar(&cmd.tenant, "tenant", "", "Also apply the rules of the tenant `NAME`.")
	flags.StringVar(&cmd.negative, "negative-prompt", "", "Send `TEXT` as the negative prompt of each prompt.")
	flags.BoolVar(&cmd.asJSON, "json", false, "Print one JSON object per prompt.")
}

// Run executes the command, and returns its exit code.
func (cmd *Command) Run(ctx context.Context, t *terminal.Terminal, args []string) int {
	if len(args) == 0 {
		return cmdline.UsageError(t, "moderate takes a policy file, and optionally prompts")
	}
	reviewer, err := loadReviewer(t, args[0], cmd.tenant)
	if err != nil {
		return cmdline.FailInput(t, err)
	}
	return cmd.moderate(ctx, t, reviewer, args[1:])
}

func loadReviewer(t *terminal.Terminal, path, tenant string) (*moderation.Reviewer, error) {
	policy, err := moderation.Load(path)
	if err != nil {
		return nil, err
	}
	if policy.Empty() {
		return nil, fmt.Errorf("%s has no rules and rejects nothing", path)
	}
	if _, ok := policy.Tenants[tenant]; tenant != "" && !ok {
		fmt.Fprintf(t.Err, "Warning: %s has no block for tenant %q.\n", path, tenant)
	}
	return moderation.NewReviewer(policy)
}

func (cmd *Command) moderate(ctx context.Context, t *terminal.Terminal, reviewer *moderation.Reviewer, args []string) int {
	code := exit.OK
	total := 0
	rejected := 0
	for prompt, err := range promptsFrom(t, args) {
		total++
		var result moderatedPrompt
		if err == nil {
			result, err = cmd.review(ctx, reviewer, prompt)
		}
		if err != nil {
			return cmdline.FailInput(t, fmt.Errorf("prompt %d: %w", total, err))
		}
		if result.Rejected {
			code = exit.Refused
			rejected++
		}
		if cmd.asJSON {
			err = json.NewEncoder(t.Out).Encode(result)
		} else {
			_, err = fmt.Fprintln(t.Out, result)
		}
		err = errors.Join(err, ctx.Err())
		if err != nil {
			return cmdline.Fail(ctx, t, err)
		}
	}
	fmt.Fprintf(t.Err, "%d accepted, %d rejected.\n", total-rejected, rejected)
	return code
}

// promptsFrom yields the arguments or, if there are none, the non-blank lines of standard input.
func promptsFrom(t *terminal.Terminal, args []string) iter.Seq2[string, error] {
	return func(yield func(string, error) bool) {
		for _, prompt := range args {
			if !yield(prompt, nil) {
				return
			}
		}
		if len(args) > 0 {
			return
		}
		lines := bufio.NewScanner(textfile.NewReader(t.In))
		for lines.Scan() {
			if strings.TrimSpace(lines.Text()) != "" && !yield(lines.Text(), nil) {
				return
			}
		}
		if err := lines.Err(); err != nil {
			yield("", fmt.Errorf("read a line of up to %d bytes: %w", bufio.MaxScanTokenSize, err))
		}
	}
}

func (cmd *Command) review(ctx context.Context, reviewer *moderation.Reviewer, prompt string) (moderatedPrompt, error) {
	text := reviewer.PromptText(cmd.tenant, prompt, cmd.negative)
	if textfile.IndexInvalid([]byte(text)) >= 0 {
		return moderatedPrompt{}, errors.New("the text is not UTF-8")
	}
	verdict, err := reviewer.ReviewPrompt(ctx, cmd.tenant, text, nil)
	result := moderatedPrompt{Prompt: prompt, Rejected: verdict.Flagged, Matches: []promptMatch{}}
	for _, f := range verdict.Findings {
		result.Matches = append(result.Matches, promptMatch{f.Category, f.Term, text[f.Start:f.End]})
	}
	return result, err
}

func (p moderatedPrompt) String() string {
	if !p.Rejected {
		return fmt.Sprintf("accepted  %q", p.Prompt)
	}
	s := fmt.Sprintf("rejected  %q", p.Prompt)
	for _, m := range p.Matches {
		s += fmt.Sprintf("\n          %s: %q matches %q", m.Category, m.Text, m.Rule)
	}
	return s
}
