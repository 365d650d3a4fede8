package run

import (
	"errors"
	"strconv"
	"strings"

	"github.com/gangd/gangd/gangd/client"
	"github.com/gangd/gangd/internal/command/internal/cmdline"
	"github.com/gangd/gangd/internal/command/internal/exit"
	"github.com/gangd/gangd/internal/command/internal/program"
	"github.com/gangd/gangd/internal/config"
	"github.com/gangd/gangd/internal/gang"
)

// A shell's exit codes for a program that it cannot start.
const (
	exitNotExecutable = 126
	exitNotFound      = 127
)

// refuse prints validation errors under the names of the options that caused them, and returns the exit code.
func (cmd *Command) refuse(err error) int {
	refusal, refused := errors.AsType[*gang.RefusedError](err)
	for _, fieldErr := range config.FieldErrors(err) {
		origin := cmd.options.Origin(fieldErr.Field)
		hint := cmd.hint(fieldErr.Field)
		if refused && refusal.Code == gang.Unschedulable && fieldErr.Field == "template" {
			origin = "-memory or -cpu" // these options replace the template's resources
			hint = "To see what the nodes have: gangd nodes NAME"
		}
		text := cmd.options.Reword(fieldErr.Problem)
		if rest, repeatsField := strings.CutPrefix(text, fieldErr.Field+" "); repeatsField {
			text = origin + " " + rest
		} else if origin != "" {
			text = origin + ": " + text
		}
		report := cmdline.Report(cmdline.WithCode(client.CodeInvalidParameter, err))
		report.Message = text
		cmdline.PrintError(cmd.status, report, hint)
	}
	switch {
	case !refused:
		return exit.Usage
	case refusal.Code == program.NotFound:
		return exitNotFound
	case refusal.Code == program.NotExecutable:
		return exitNotExecutable
	}
	return exit.Refused
}

// hint returns advice about a refused attribute, for cases in which the error's own advice applies only to gang files.
func (cmd *Command) hint(attribute string) string {
	switch {
	case attribute == "gpu":
		return "-gpu names a model. For the number of GPUs, use -gpus."
	case attribute == gang.OverrideProcesses && !cmd.options.HasDefaultTemplate():
		return "To use the template's own setting, pass -processes= without a value."
	case attribute == "template" && cmd.options.HasDefaultTemplate():
		return "An operator must register the template " + strconv.Quote(gang.DefaultTemplate) +
			", and allow it for your tenant. See docs/operate/install.md#register-the-templates"
	}
	return ""
}
