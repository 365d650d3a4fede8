package runfile

import (
	"errors"
	"fmt"
	"maps"
	"slices"
	"unicode/utf8"

	"github.com/hashicorp/hcl/v2/hclsyntax"
	"github.com/zclconf/go-cty/cty"

	"github.com/gangd/gangd/internal/launcher"
)

// Check returns an error if the options contradict each other, or if argv cannot be run as it is.
// Draft.Request validates the individual attributes.
func (o *Options) Check(argv []string) error {
	s, shapeErr := o.shape()
	command := o.launcherOf(argv)
	switch {
	case len(argv) == 0:
		return errors.New("run takes a command, as in: gangd run -gpus 8 -- python train.py")
	case shapeErr != nil:
		return shapeErr
	case o.Terminal && o.IsArray():
		return errors.New("-t cannot be used with -array")
	case o.Terminal && *o.texts["processes"] != "node":
		return errors.New("-t cannot be used with -processes; start torchrun in the terminal")
	case command.Name != "" && *o.texts["processes"] == "gpu" && s.gpus > 1:
		return fmt.Errorf("-processes gpu replaces %s, and both together would train a separate copy on each GPU; omit one of them", command.Name)
	case command.SingleNodeOption() != "" && s.gpusPerNode != 0 && s.gpus > s.gpusPerNode:
		return fmt.Errorf("torchrun %[1]s cannot join several nodes; omit %[1]s", command.SingleNodeOption())
	case o.Project == "" && len(o.Include) > 0:
		return errors.New("-include cannot be used with -project=, which uploads nothing")
	case o.imageUser != "" && o.getenv(PasswordVariable) == "":
		return errors.New("-image-auth needs the password in " + PasswordVariable)
	}
	for _, name := range slices.Sorted(maps.Keys(o.secrets)) {
		if !hclsyntax.ValidIdentifier(name) {
			return errors.New("-secret-env takes only a variable's name, so that the value stays out of the process list; export the variable first")
		}
		if o.secrets[name] == "" {
			return fmt.Errorf("-secret-env: %s is not set here; export it first", name)
		}
	}
	for _, text := range slices.Concat(argv, slices.Collect(maps.Values(o.env))) {
		if !utf8.ValidString(text) || cty.NormalizeString(text) != text {
			return fmt.Errorf("%q would not arrive unchanged, because it is not normalized UTF-8; put it in a script", text)
		}
	}
	return nil
}

// launcherOf returns the launcher that argv starts, unless the user has told it to run alone.
func (o *Options) launcherOf(argv []string) launcher.Command {
	if o.env["PET_NNODES"] == "1" {
		return launcher.Command{}
	}
	return launcher.Parse(argv)
}
