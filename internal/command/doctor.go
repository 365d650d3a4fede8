package command

import (
	"context"
	"fmt"
	"strings"

	"github.com/gangd/gangd/gangd/client"
	"github.com/gangd/gangd/internal/agent"
	"github.com/gangd/gangd/internal/api"
	"github.com/gangd/gangd/internal/config"
)

func doctorCommand(t *terminal) *command {
	flags, files := newFlags("doctor"), new(paths)
	connect := t.addressFlag(flags)
	fix := flags.Bool("fix", false, "Mend what can be mended without harm, and say so.")
	asJSON := flags.Bool("json", false, "Print the findings as JSON.")
	flags.Var(files, "config", "Look from here, with the configuration of an agent: an HCL `FILE` or a directory.\nFor when no agent answers.")
	return &command{
		name: "doctor", flags: flags,
		synopsis: "Find what is wrong or does not agree, and say what to do",
		text: "Has the agent look at Consul, Nomad, the nodes and the blob store, and shows what is\n" +
			"set up wrongly and what does not agree, each with what to do. Most of what does\n" +
			"not agree gangd mends itself, within seconds. The exit code is 0 when all is well.",
		action: func(ctx context.Context, args []string) int {
			if len(args) > 0 {
				return t.misuse("doctor takes no arguments")
			}
			c, err := connect()
			if err != nil {
				return t.misuse("%v", err)
			}
			var report client.Report
			if len(*files) > 0 {
				report, err = t.lookFromHere(ctx, *files, *fix)
			} else {
				report, err = diagnose(ctx, c, *fix)
			}
			if err != nil {
				return t.fail(ctx, err)
			}
			if *asJSON {
				t.printJSON(report)
			} else {
				t.showFindings(report.Findings)
			}
			return findingsCode(report.Findings)
		},
	}
}

func diagnose(ctx context.Context, c *client.Client, fix bool) (client.Report, error) {
	run := c.Diagnose
	if fix {
		run = c.Repair
	}
	report, err := run(ctx)
	if err != nil && client.ErrorCode(err) == "" {
		err = fmt.Errorf("%w\nTo run the checks without an agent, use gangd doctor -config FILE", err)
	}
	return report, err
}

func (t *terminal) lookFromHere(ctx context.Context, files []string, fix bool) (client.Report, error) {
	cfg, err := config.LoadAgent(files...)
	if err != nil {
		return client.Report{}, err
	}
	report, err := agent.Diagnose(ctx, cfg, version, fix)
	return api.ReportView(report), err
}

func (t *terminal) showFindings(found []client.Finding) {
	if len(found) == 0 {
		fmt.Fprintln(t.out, "All is well.")
		return
	}
	for _, f := range found {
		then := f.Advice
		if f.Repaired != "" {
			then = "mended: " + f.Repaired
		}
		fmt.Fprintln(t.out, clean(fmt.Sprintf("%s: %s. %s", f.Where, strings.TrimSuffix(f.Problem, "."), sentence(then))))
	}
}

// sentence begins with a capital, but where it begins with a command.
func sentence(text string) string {
	if text == "" || text[0] < 'a' || text[0] > 'z' {
		return text
	}
	return string(text[0]-'a'+'A') + text[1:]
}

func findingsCode(found []client.Finding) int {
	for _, f := range found {
		if f.Repaired == "" {
			return exitRefused
		}
	}
	return exitOK
}
