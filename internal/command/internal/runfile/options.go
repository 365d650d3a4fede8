// Package runfile turns the options of "gangd run" into an API request, or into the equivalent gang file for -print.
//
// Both come from one Draft, so the file shows exactly what runs. To add an option that only copies a string to an
// attribute, add a row to textOptions.
package runfile

import (
	"errors"
	"flag"
	"fmt"
	"strconv"
	"strings"

	"github.com/gangd/gangd/internal/gang"
)

// PasswordVariable is the environment variable with the password for -image-auth.
const PasswordVariable = "GANGD_IMAGE_PASSWORD"

// Options describe the gang. Each is named after the attribute that it sets, with hyphens for underscores.
type Options struct {
	// Terminal replaces the command by one that holds the GPUs for a terminal.
	Terminal bool
	// Project is the directory to upload, or "" for none.
	Project string
	// Include lists what is uploaded even if git ignores it, or if it is a credential.
	Include    []string
	Checkpoint bool

	flags  *flag.FlagSet
	getenv func(string) string

	name        string
	gpus        int
	gpusPerNode int
	nodes       string
	imageUser   string
	// texts and counts hold the string and integer options that are copied unchanged to an attribute. They are keyed
	// by the attribute's name.
	texts   map[string]*string
	counts  map[string]*int
	setup   []string
	env     map[string]string
	secrets map[string]string
	labels  map[string]string
	volumes []gang.Volume

	dependencies []dependency
}

// textOptions lists the options that copy a string to an attribute, in the order in which the gang file shows them.
var textOptions = []struct{ attribute, value, usage string }{
	{"template", gang.DefaultTemplate, "Run in the template `NAME`, which must allow the overrides that the options need."},
	{"tenant", "", "Run as the tenant `NAME` instead of the token's."},
	{"tier", "", "The priority tier's `NAME`. Default: production."},
	{"gpu", "", "Run only on this GPU `MODEL`, such as H100."},
	{"gpu_memory", "", "Run only on GPUs with at least this `SIZE`, such as 80GB."},
	{"memory", "", "The host memory on each node, as a `SIZE` such as 64GiB. Default: the template's."},
	{"max_run", "", "Fail the gang once it has run for this `DURATION`, such as 2h or 7d. Default: the\ntier's limit, or " + TerminalTimeLimit + " with -t."},
	{"estimate", "", "The expected run time, as a `DURATION`. It lets a short gang start sooner."},
	{"array", "", "Run one gang for each of these `INDEXES`, such as 0-99 or 0-99%10. Each finds its own\nin GANGD_ARRAY_INDEX."},
	{"image", "", "Run in this container `IMAGE`. COMMAND replaces its ENTRYPOINT and CMD."},
	{"model", "", "Provide the model `NAME` or NAME@VERSION from the registry, in $GANGD_MODEL_DIR."},
	{"processes", "node", "Run COMMAND once for each `UNIT`. With node, it starts its own workers, as torchrun and\nLightning do. With gpu, it is a worker, and gets torchrun's variables."},
	{"work_dir", "", "Start in this `DIRECTORY`, which is absolute or relative to the project."},
}

// NewOptions declares the options in flags. getenv supplies the values of variables that they name.
func NewOptions(flags *flag.FlagSet, getenv func(string) string) *Options {
	o := &Options{
		flags:   flags,
		getenv:  getenv,
		texts:   make(map[string]*string),
		counts:  make(map[string]*int),
		env:     make(map[string]string),
		secrets: make(map[string]string),
		labels:  make(map[string]string),
	}
	for _, option := range textOptions {
		o.texts[option.attribute] = flags.String(optionName(option.attribute), option.value, option.usage)
	}
	o.declareCount(flags, "cpu", "The CPU on each node, in `MHZ`. Default: the template's.")
	o.declareCount(flags, "infra_retries", "Restart at most `N` times in a row after the loss of a node or GPU. Default: 3.")

	flags.BoolVar(&o.Terminal, "t", false, "Run COMMAND, such as bash, in a terminal on the first node. The gang ends with it, or\nwith the connection.")
	flags.StringVar(&o.Project, "project", ".", "Upload this `DIRECTORY`, and start in a copy of it. With -project= nothing is uploaded.\nA home directory is uploaded only if you name it here.")
	flags.Func(gang.FieldInclude, "Upload this `PATH` of the project even if git ignores it, or if it is a credential. May\nbe repeated.", o.addInclude)
	flags.Func(gang.FieldSetup, "Run this shell `COMMAND` once on each node first, to install what the program needs. May\nbe repeated.", o.addSetup)
	flags.BoolVar(&o.Checkpoint, "checkpoint", false, "Keep $GANGD_CHECKPOINT_DIR across preemptions and lost nodes, so that the program can\nresume.")
	flags.StringVar(&o.name, "name", "", "The gang's `NAME`. Default: that of the script or command.")
	flags.Func("gpus", "Use `N` GPUs in total. Default: one on each node, or -gpus-per-node.", parsePositive(&o.gpus))
	flags.Func("gpus-per-node", "Use `N` GPUs on each node. Default: as many as fit.", parsePositive(&o.gpusPerNode))
	flags.StringVar(&o.nodes, "nodes", "", "Spread the GPUs over `N` nodes. An operator can instead list the nodes' names, with commas.")
	flags.StringVar(&o.imageUser, "image-auth", "", "Pull the image as this `USER`, with the password in "+PasswordVariable+".")
	o.declareDependencies(flags)
	flags.Func("env", "Set a variable, as `NAME=VALUE`. NAME alone copies your own. May be repeated.", o.addVariable)
	flags.Func("secret-env", "Copy your variable `NAME` as a secret, which gangd never shows. May be repeated.", o.addSecret)
	flags.Func("label", "Add a label, as `KEY=VALUE`. May be repeated.", o.addLabel)
	flags.Func("volume", "Mount a Nomad host volume, as `SOURCE:DESTINATION`. It is read-only unless :rw follows.\nMay be repeated.", o.addVolume)
	return o
}

// parsePositive returns a flag parser that accepts only positive integers. A value of 0 therefore means that the
// option was omitted.
func parsePositive(into *int) func(string) error {
	return func(text string) error {
		n, err := strconv.Atoi(text)
		if err != nil || n < 1 {
			return errors.New("must be an integer of at least 1")
		}
		*into = n
		return nil
	}
}

// declareCount declares an integer option for which an explicit 0 differs from omitting the option.
func (o *Options) declareCount(flags *flag.FlagSet, attribute, usage string) {
	flags.Func(optionName(attribute), usage, func(text string) error {
		n, err := strconv.Atoi(text)
		if err != nil {
			return errors.New("must be an integer")
		}
		o.counts[attribute] = &n
		return nil
	})
}

func (o *Options) addSetup(command string) error {
	if command != "" {
		o.setup = append(o.setup, command)
	}
	return nil
}

func (o *Options) addInclude(path string) error {
	o.Include = append(o.Include, path)
	return nil
}

func (o *Options) addVariable(text string) error {
	name, value, hasValue := strings.Cut(text, "=")
	if !hasValue {
		value = o.getenv(name)
	}
	if !hasValue && value == "" {
		return fmt.Errorf("%s is not set here; export it, or write %[1]s=VALUE", name)
	}
	o.env[name] = value
	return nil
}

// addSecret records a secret's name without validating it, which Check does later. If it returned an error, the flag
// package would quote the argument, which may contain the secret.
func (o *Options) addSecret(name string) error {
	o.secrets[name] = o.getenv(name)
	return nil
}

func (o *Options) addLabel(text string) error {
	key, value, hasValue := strings.Cut(text, "=")
	if !hasValue {
		return errors.New("expected KEY=VALUE")
	}
	o.labels[key] = value
	return nil
}

func (o *Options) addVolume(text string) error {
	parts := strings.Split(text, ":")
	mode := "ro"
	if len(parts) == 3 {
		mode = parts[2]
	}
	if len(parts) < 2 || len(parts) > 3 || mode != "ro" && mode != "rw" {
		return errors.New("expected SOURCE:DESTINATION or SOURCE:DESTINATION:rw, such as datasets:/data")
	}
	o.volumes = append(o.volumes, gang.Volume{Source: parts[0], Destination: parts[1], ReadOnly: mode == "ro"})
	return nil
}

// HasExplicitProject reports whether the user passed -project.
func (o *Options) HasExplicitProject() bool {
	passed := false
	o.flags.Visit(func(f *flag.Flag) { passed = passed || f.Name == gang.FieldProject })
	return passed
}

// IsArray reports whether the options describe an array.
func (o *Options) IsArray() bool { return *o.texts["array"] != "" }

// Model returns the value of -model.
func (o *Options) Model() string { return *o.texts["model"] }

// HasDefaultTemplate reports whether the user left the template to gangd.
func (o *Options) HasDefaultTemplate() bool { return *o.texts["template"] == gang.DefaultTemplate }

// optionName returns the name of the flag that sets an attribute.
func optionName(attribute string) string {
	switch attribute {
	case "inputs":
		return "input"
	case "labels":
		return "label"
	case "volumes":
		return "volume"
	}
	return strings.ReplaceAll(attribute, "_", "-")
}

// Origin names the part of the command line that set an attribute, for an error about it.
func (o *Options) Origin(attribute string) string {
	if attribute == "gpus" && o.gpus == 0 && o.nodes != "" {
		return "-nodes"
	}
	if attribute == "gpus" && o.gpus == 0 && o.gpusPerNode != 0 {
		return "-gpus-per-node"
	}
	switch attribute {
	case "":
		return ""
	case gang.OverrideCommand, gang.OverrideArgs, "expand_variables":
		return "COMMAND"
	case "spawns_workers":
		return "-processes"
	case gang.OverrideFiles:
		return "-project"
	}
	return "-" + optionName(attribute)
}

// Normalize lets an option be spelled exactly like its attribute, such as -max_run or -volumes.
func Normalize(argument string) string {
	name, value, hasValue := strings.Cut(strings.TrimLeft(argument, "-"), "=")
	if hasValue {
		return "-" + optionName(name) + "=" + value
	}
	return "-" + optionName(name)
}
