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
func (r *runner) refuse(err error) int {
	refusal, refused := errors.AsType[*gang.RefusedError](err)
	for _, fault := range config.FieldErrors(err) {
		origin := r.options.Origin(fault.Field)
		hint := r.hint(fault.Field)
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
		fmt.Fprintln(r.status.err, "Error:", hangingIndent(cleanLines(text)))
		if hint != "" {
			fmt.Fprintln(r.status.err, hint)
		}
	}
	if refused {
		return exitRefused
	}
	return exitUsage
}

// hint says what to do about a refused attribute, where its gang file's advice does not apply.
func (r *runner) hint(attribute string) string {
	switch {
	case attribute == "gpu":
		return "-gpu names a model. For the number of GPUs, use -gpus."
	case attribute == gang.OverrideProcesses && !r.options.HasDefaultTemplate():
		return "To use the template's own setting, pass -processes= without a value."
	case attribute == "template" && r.options.HasDefaultTemplate():
		return "An operator must register the template " + strconv.Quote(runfile.DefaultTemplate) +
			", and allow it for your tenant. See docs/operate/install.md#register-the-templates"
	}
	return ""
}
