package command

import (
	"context"
	"flag"
	"fmt"
	"os"
	"path/filepath"
	"strings"

	"github.com/gangd/gangd/internal/agent"
	"github.com/gangd/gangd/internal/config"
	"github.com/gangd/gangd/internal/gang"
	"github.com/gangd/gangd/internal/jobspec"
)

// ValidateCommand implements "gangd validate".
type ValidateCommand struct {
	inputs fileInputs
}

// Describe returns the command's name and help text.
func (*ValidateCommand) Describe() Description {
	return Description{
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
func (cmd *ValidateCommand) Flags(t *terminal, flags *flag.FlagSet) {
	cmd.inputs.declare(t, flags)
	cmd.inputs.job.Incomplete = true
}

// Run executes the command, and returns its exit code.
func (cmd *ValidateCommand) Run(ctx context.Context, t *terminal, args []string) int {
	if len(args) == 0 {
		return t.misuse("validate takes at least one FILE")
	}
	args = expandGangDirectories(args)
	code := exitOK
	var agentFiles []string
	for _, path := range args {
		if t.isAgentConfig(path) {
			agentFiles = append(agentFiles, path)
		} else {
			code = max(code, t.validateGangs(ctx, path, &cmd.inputs))
		}
	}
	if len(agentFiles) == len(args) && len(cmd.inputs.Files)+len(cmd.inputs.Assignments) > 0 {
		return t.misuse("-var and -var-file apply only to gang files")
	}
	if len(agentFiles) > 0 {
		code = max(code, t.validateAgent(agentFiles))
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

// isAgentConfig does not look into a pipe, which can be read only once.
func (t *terminal) isAgentConfig(path string) bool {
	info, err := os.Stat(path)
	if err != nil || path == "-" || strings.HasSuffix(path, ".gang.hcl") {
		return false
	}
	if !info.Mode().IsRegular() {
		return info.IsDir()
	}
	src, err := t.read(path)
	return err == nil && !config.IsGangFile(src) && !jobspec.Detect(src)
}

func (t *terminal) validateGangs(ctx context.Context, path string, vars *fileInputs) int {
	f, code := t.loadGangFile(ctx, path, vars, uploadsNothing)
	if code != exitOK {
		return code
	}
	if err := agent.CheckSubmission(f.specs); err != nil {
		return t.refuse(ctx, err, path, f)
	}
	if f.job != nil {
		t.printFindings(path, "note: ", f.job.Caveats)
	}
	fmt.Fprintf(t.out, "%s: valid, %s\n", clean(fileName(path)), counted(gang.CountGangs(f.specs), "gang"))
	return exitOK
}

func (t *terminal) validateAgent(files []string) int {
	cfg, err := config.LoadAgent(files...)
	if err == nil {
		err = agent.CheckConfig(cfg)
	}
	if err != nil {
		fmt.Fprintln(t.err, err)
		return exitUsage
	}
	fmt.Fprintf(t.out, "%s: valid agent configuration\n", clean(strings.Join(files, ", ")))
	return exitOK
}
