package command

import (
	"bufio"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"iter"
	"strings"

	"github.com/gangd/gangd/internal/textfile"
	"github.com/gangd/gangd/internal/video/moderation"
)

type moderateFlags struct {
	tenant, negative string
	asJSON           bool
}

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

func moderateCommand(t *terminal) *command {
	var o moderateFlags
	flags := newFlags("moderate")
	flags.StringVar(&o.tenant, "tenant", "", "Also apply the rules of the tenant `NAME`.")
	flags.StringVar(&o.negative, "negative-prompt", "", "Send `TEXT` as the negative prompt of each prompt.")
	flags.BoolVar(&o.asJSON, "json", false, "Print one JSON object per prompt.")
	return &command{
		name: "moderate", arguments: " POLICY [PROMPT...]", flags: flags,
		synopsis: "Test prompts against a moderation policy",
		text: "Shows which terms and patterns of a policy file match each prompt. Without a PROMPT,\n" +
			"reads one per line from standard input. Does not require an agent, and does not call\n" +
			"the classifier.\n\n" +
			"Exits with 0 if all prompts are accepted, 1 if any is rejected, and 2 if an input is\n" +
			"invalid or the policy has no rules.",
		action: func(ctx context.Context, args []string) int {
			if len(args) == 0 {
				return t.misuse("moderate takes a policy file, and optionally prompts")
			}
			reviewer, err := t.loadReviewer(args[0], o.tenant)
			if err != nil {
				return t.unreadable(err)
			}
			return t.moderate(ctx, reviewer, args[1:], &o)
		},
	}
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

func (t *terminal) moderate(ctx context.Context, reviewer *moderation.Reviewer, args []string, o *moderateFlags) int {
	code, total, rejected := exitOK, 0, 0
	for prompt, err := range t.promptsFrom(args) {
		total++
		var result moderatedPrompt
		if err == nil {
			result, err = o.review(ctx, reviewer, prompt)
		}
		if err != nil {
			return t.unreadable(fmt.Errorf("prompt %d: %w", total, err))
		}
		if result.Rejected {
			code, rejected = exitRefused, rejected+1
		}
		if o.asJSON {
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

func (o *moderateFlags) review(ctx context.Context, reviewer *moderation.Reviewer, prompt string) (moderatedPrompt, error) {
	text := reviewer.PromptText(o.tenant, prompt, o.negative)
	if textfile.IndexInvalid([]byte(text)) >= 0 {
		return moderatedPrompt{}, errors.New("the text is not UTF-8")
	}
	verdict, err := reviewer.ReviewPrompt(ctx, o.tenant, text, nil)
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
