package command

import (
	"errors"
	"fmt"
	"strconv"
	"strings"

	"github.com/gangd/gangd/internal/command/runfile"
	"github.com/gangd/gangd/internal/config"
	"github.com/gangd/gangd/internal/gang"
)

// refuse prints the faults of the gang file under the names of the options that caused them.
func (cmd *RunCommand) refuse(err error) int {
	refusal, refused := errors.AsType[*gang.RefusedError](err)
	for _, fault := range config.FieldErrors(err) {
		origin := cmd.options.Origin(fault.Field)
		hint := cmd.hint(fault.Field)
		if refused && refusal.Code == gang.Unschedulable && fault.Field == "template" {
			origin = "-memory or -cpu" // which replace the template's resources
			hint = "To see what the nodes have: gangd nodes NAME"
		}
		text := fault.Problem
		if rest, repeatsField := strings.CutPrefix(text, fault.Field+" "); repeatsField {
			text = origin + " " + rest
		} else if origin != "" {
			text = origin + ": " + text
		}
		fmt.Fprintln(cmd.status.err, "Error:", hangingIndent(cleanLines(text)))
		if hint != "" {
			fmt.Fprintln(cmd.status.err, hint)
		}
	}
	if refused {
		return exitRefused
	}
	return exitUsage
}

// hint says what to do about a refused attribute, where its gang file's advice does not apply.
func (cmd *RunCommand) hint(attribute string) string {
	switch {
	case attribute == "gpu":
		return "-gpu names a model. For the number of GPUs, use -gpus."
	case attribute == gang.OverrideProcesses && !cmd.options.HasDefaultTemplate():
		return "To use the template's own setting, pass -processes= without a value."
	case attribute == "template" && cmd.options.HasDefaultTemplate():
		return "An operator must register the template " + strconv.Quote(runfile.DefaultTemplate) +
			", and allow it for your tenant. See docs/operate/install.md#register-the-templates"
	}
	return ""
}
