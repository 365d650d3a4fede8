package submit

import (
	"context"
	"flag"
	"fmt"
	"os"
	"path/filepath"
	"strings"

	"github.com/gangd/gangd/internal/agent"
	"github.com/gangd/gangd/internal/command/internal/cmdline"
	"github.com/gangd/gangd/internal/command/internal/display"
	"github.com/gangd/gangd/internal/command/internal/exit"
	"github.com/gangd/gangd/internal/command/internal/gangfile"
	"github.com/gangd/gangd/internal/command/internal/terminal"
	"github.com/gangd/gangd/internal/command/internal/upload"
	"github.com/gangd/gangd/internal/config"
	"github.com/gangd/gangd/internal/gang"
	"github.com/gangd/gangd/internal/jobspec"
)

// ValidateCommand implements "gangd validate".
type ValidateCommand struct {
	inputs gangfile.Inputs
}

// Describe returns the command's name and help text.
func (*ValidateCommand) Describe() cmdline.Description {
	return cmdline.Description{
		Name:      "validate",
		Arguments: " FILE...",
		Synopsis:  "Check gang files, Nomad jobs or agent configuration offline",
		Text: "Checks each gang file or Nomad job on its own; - is standard input. A directory with\n" +
			"*.gang.hcl files stands for those files. All other files and directories are checked\n" +
			"together as one agent's configuration.\n\n" +
			"For a Nomad job, it lists every difference from Nomad, whereas submit mentions only\n" +
			"those in features that the job uses.\n\n" +
			"To also check a gang's template, tier and size against the cluster, use gangd plan.\n\n" +
			"Exits with 0 if all are valid, and otherwise with 1 or 2, as submit does.",
	}
}

// Flags declares the command's options.
func (cmd *ValidateCommand) Flags(t *terminal.Terminal, flags *flag.FlagSet) {
	cmd.inputs.Declare(t, flags)
	cmd.inputs.Job.Incomplete = true
}

// Run executes the command, and returns its exit code.
func (cmd *ValidateCommand) Run(ctx context.Context, t *terminal.Terminal, args []string) int {
	if len(args) == 0 {
		return cmdline.UsageError(t, "validate takes at least one FILE")
	}
	args = expandGangDirectories(args)
	code := exit.OK
	var agentFiles []string
	for _, path := range args {
		if isAgentConfig(t, path) {
			agentFiles = append(agentFiles, path)
		} else {
			code = max(code, validateGangs(ctx, t, path, &cmd.inputs))
		}
	}
	if len(agentFiles) == len(args) && len(cmd.inputs.Files)+len(cmd.inputs.Assignments) > 0 {
		return cmdline.UsageError(t, "-var and -var-file apply only to gang files")
	}
	if len(agentFiles) > 0 {
		code = max(code, validateAgent(t, agentFiles))
	}
	return code
}

// expandGangDirectories replaces each directory that has gang files with those files.
func expandGangDirectories(paths []string) []string {
	var expanded []string
	for _, path := range paths {
		before := len(expanded)
		entries, _ := os.ReadDir(path) // validation reports an unreadable path
		for _, entry := range entries {
			if strings.HasSuffix(entry.Name(), ".gang.hcl") {
				expanded = append(expanded, filepath.Join(path, entry.Name()))
			}
		}
		if len(expanded) == before {
			expanded = append(expanded, path)
		}
	}
	return expanded
}

// isAgentConfig reports whether path is an agent's configuration. It does not read a pipe, which can be read only once.
func isAgentConfig(t *terminal.Terminal, path string) bool {
	info, err := os.Stat(path)
	if err != nil || path == "-" || strings.HasSuffix(path, ".gang.hcl") {
		return false
	}
	if !info.Mode().IsRegular() {
		return info.IsDir()
	}
	src, err := cmdline.ReadFile(t, path)
	return err == nil && !config.IsGangFile(src) && !jobspec.Detect(src)
}

func validateGangs(ctx context.Context, t *terminal.Terminal, path string, vars *gangfile.Inputs) int {
	f, code := gangfile.Load(ctx, t, path, vars, upload.AssumeStored)
	if code != exit.OK {
		return code
	}
	if err := agent.CheckSubmission(f.Specs); err != nil {
		return gangfile.Fail(ctx, t, err, path, f)
	}
	if f.Job != nil {
		gangfile.PrintFindings(t, path, "note: ", f.Job.Caveats)
	}
	fmt.Fprintf(t.Out, "%s: valid, %s\n", display.Clean(cmdline.FileName(path)), display.Count(gang.CountGangs(f.Specs), "gang"))
	return exit.OK
}

func validateAgent(t *terminal.Terminal, files []string) int {
	cfg, err := config.LoadAgent(files...)
	if err == nil {
		err = agent.CheckConfig(cfg)
	}
	if err != nil {
		fmt.Fprintln(t.Err, err)
		return exit.Usage
	}
	fmt.Fprintf(t.Out, "%s: valid agent configuration\n", display.Clean(strings.Join(files, ", ")))
	return exit.OK
}
