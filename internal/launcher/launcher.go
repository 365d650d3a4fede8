// Package launcher recognizes the command lines of the programs that start distributed PyTorch workers.
package launcher

import (
	"path"
	"slices"
	"strings"
)

// Name is a launcher, as a user would type it.
type Name string

// The launchers that can join a gang.
const (
	Torchrun   Name = "torchrun"
	DeepSpeed  Name = "deepspeed"
	Accelerate Name = "accelerate launch"
)

// programs maps the names of scripts and Python modules to their launchers.
var programs = map[string]Name{
	"torchrun":                   Torchrun,
	"torch.distributed.run":      Torchrun,
	"torch.distributed.launch":   Torchrun,
	"deepspeed":                  DeepSpeed,
	"deepspeed.launcher.runner":  DeepSpeed,
	"accelerate-launch":          Accelerate,
	"accelerate.commands.launch": Accelerate,
}

// packageOptions are the options of `uv run` whose value may have a launcher's name.
var packageOptions = []string{"--with", "--extra", "--group", "--only-group", "--package"}

// Command is a launcher's command line. The zero value stands for any other command.
type Command struct {
	Name Name
	// options are the launcher's own arguments, without the training script's. Each --NAME=VALUE is two words.
	options []string
}

// Parse recognizes a launcher that argv starts directly, or through Python, env or `uv run`.
func Parse(argv []string) Command {
	for i, word := range argv {
		program := path.Base(word)
		previous := argv[max(i-1, 0)]
		mayBeValue := strings.HasPrefix(previous, "--") && previous != "--" && !strings.HasSuffix(word, ".py")
		switch {
		case program == "accelerate" && i+1 < len(argv) && argv[i+1] == "launch":
			return Command{Accelerate, optionsOf(argv[i+2:])}
		case programs[program] != "" && !slices.Contains(packageOptions, previous):
			return Command{programs[program], optionsOf(argv[i+1:])}
		case !mayBeValue && !leadsToProgram(word):
			return Command{}
		}
	}
	return Command{}
}

// leadsToProgram reports whether a word is a part of a wrapper that runs a program which follows it.
func leadsToProgram(word string) bool {
	program := path.Base(word)
	isPython := strings.TrimRight(program, "0123456789.") == "python"
	isOptionOrVariable := strings.HasPrefix(word, "-") || strings.Contains(word, "=")
	return isPython || isOptionOrVariable || slices.Contains([]string{"env", "uv", "poetry", "pixi", "run"}, program)
}

// optionsOf returns the words before the training script.
func optionsOf(args []string) (options []string) {
	mayBeValue := false
	for _, word := range args {
		isOption := strings.HasPrefix(word, "-")
		if !isOption && (!mayBeValue || strings.HasSuffix(word, ".py")) {
			break
		}
		options = append(options, strings.SplitN(word, "=", 2)...)
		mayBeValue = isOption && !strings.Contains(word, "=") && !slices.Contains([]string{"-m", "--module", "--standalone"}, word)
	}
	return options
}

// Has reports whether the launcher is given one of these options.
func (c Command) Has(names ...string) bool {
	return slices.ContainsFunc(c.options, func(option string) bool { return slices.Contains(names, option) })
}

// SingleNodeOption returns the option that confines torchrun to one node, or "". The other launchers have none,
// because gangd extends their options for one machine to the whole gang.
func (c Command) SingleNodeOption() string {
	if c.Name != Torchrun {
		return ""
	}
	if c.Has("--standalone") {
		return "--standalone"
	}
	i := slices.Index(c.options, "--nnodes")
	if i >= 0 && i+1 < len(c.options) && slices.Contains([]string{"1", "1:1"}, c.options[i+1]) {
		return "--nnodes=1"
	}
	return ""
}
