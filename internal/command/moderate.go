package command

import (
	"bufio"
	"context"
	"encoding/json"
	"errors"
	"flag"
	"fmt"
	"iter"
	"strings"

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

// ModerateCommand implements "gangd moderate".
type ModerateCommand struct {
	tenant, negative string
	asJSON           bool
}

// Describe returns the command's name and help text.
func (*ModerateCommand) Describe() Description {
	return Description{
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
func (cmd *ModerateCommand) Flags(_ *terminal, flags *flag.FlagSet) {
	flags.StringVar(&cmd.tenant, "tenant", "", "Also apply the rules of the tenant `NAME`.")
	flags.StringVar(&cmd.negative, "negative-prompt", "", "Send `TEXT` as the negative prompt of each prompt.")
	flags.BoolVar(&cmd.asJSON, "json", false, "Print one JSON object per prompt.")
}

// Run executes the command, and returns its exit code.
func (cmd *ModerateCommand) Run(ctx context.Context, t *terminal, args []string) int {
	if len(args) == 0 {
		return t.misuse("moderate takes a policy file, and optionally prompts")
	}
	reviewer, err := t.loadReviewer(args[0], cmd.tenant)
	if err != nil {
		return t.unreadable(err)
	}
	return t.moderate(ctx, reviewer, args[1:], cmd)
}

func (t *terminal) loadReviewer(path, tenant string) (*moderation.Reviewer, error) {
	policy, err := moderation.Load(path)
	if err != nil {
		return nil, err
	}
	if policy.Empty() {
		return nil, fmt.Errorf("%s has no rules and rejects nothing", path)
	}
	if _, ok := policy.Tenants[tenant]; tenant != "" && !ok {
		fmt.Fprintf(t.err, "Warning: %s has no block for tenant %q.\n", path, tenant)
	}
	return moderation.NewReviewer(policy)
}

func (t *terminal) moderate(ctx context.Context, reviewer *moderation.Reviewer, args []string, cmd *ModerateCommand) int {
	code, total, rejected := exitOK, 0, 0
	for prompt, err := range t.promptsFrom(args) {
		total++
		var result moderatedPrompt
		if err == nil {
			result, err = cmd.review(ctx, reviewer, prompt)
		}
		if err != nil {
			return t.unreadable(fmt.Errorf("prompt %d: %w", total, err))
		}
		if result.Rejected {
			code, rejected = exitRefused, rejected+1
		}
		if cmd.asJSON {
			err = json.NewEncoder(t.out).Encode(result)
		} else {
			_, err = fmt.Fprintln(t.out, result)
		}
		if err = errors.Join(err, ctx.Err()); err != nil {
			return t.fail(ctx, err)
		}
	}
	fmt.Fprintf(t.err, "%d accepted, %d rejected.\n", total-rejected, rejected)
	return code
}

// promptsFrom yields the arguments or, if there are none, the non-blank lines of standard input.
func (t *terminal) promptsFrom(args []string) iter.Seq2[string, error] {
	return func(yield func(string, error) bool) {
		for _, prompt := range args {
			if !yield(prompt, nil) {
				return
			}
		}
		if len(args) > 0 {
			return
		}
		lines := bufio.NewScanner(textfile.NewReader(t.in))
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

func (cmd *ModerateCommand) review(ctx context.Context, reviewer *moderation.Reviewer, prompt string) (moderatedPrompt, error) {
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
