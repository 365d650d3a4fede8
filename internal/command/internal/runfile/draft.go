package runfile

import (
	"cmp"
	"maps"
	"path"
	"regexp"
	"slices"
	"strings"

	"github.com/gangd/gangd/gangd/client"
	"github.com/gangd/gangd/internal/command/internal/gangrequest"
	"github.com/gangd/gangd/internal/gang"
	"github.com/gangd/gangd/internal/nomad/taskconfig"
)

// passwordName is the name of the gang file's variable that holds the registry's password.
const passwordName = "image_password"

// Draft is the gang that the options describe. Request converts it for the API, and File renders it as HCL.
//
// Unlike a client.GangRequest, it holds each value as the user typed it, and the project as a local directory.
// Errors can therefore quote an invalid duration, and the file shows "2d" instead of "48h0m0s".
type Draft struct {
	name string
	// sections holds the attributes in groups, which the file separates with empty lines. Errors are listed in the
	// order of the attributes.
	sections []object
}

// Draft returns the gang that runs argv. Check must have accepted argv.
func (o *Options) Draft(argv []string) Draft {
	name := cmp.Or(o.name, nameFor(argv))
	if o.Terminal {
		argv = holdCommand()
	}
	program := slices.Concat(o.programAttributes(argv), o.secretAttributes())
	return Draft{name: name, sections: []object{o.placementAttributes(), program, o.lifecycleAttributes()}}
}

// Request validates the gang, and returns its API request. projectIDs are the upload IDs of the packed project, and
// are ignored if the gang has none. Use config.FieldErrors to list the error by attribute.
func (d Draft) Request(projectIDs []string) (client.GangRequest, error) {
	attributes := object{{"name", d.name}}
	for _, a := range slices.Concat(d.sections...) {
		switch a.name {
		case gang.FieldProject:
			a.value = projectIDs
		case gang.FieldInclude:
			// The included files are part of the packed project. An empty path stays, for validation to reject.
			if !slices.Contains(a.value.([]string), "") {
				continue
			}
		}
		attributes = append(attributes, a)
	}
	return gangrequest.New(gang.Encode(attributes))
}

// placementAttributes returns the gang's size, and the options that are copied unchanged to their attribute.
func (o *Options) placementAttributes() object {
	var out object
	s, _ := o.shape() // Check has reported the error
	out.set("gpus", s.gpus)
	if s.gpusPerNode != 0 {
		out.set("gpus_per_node", s.gpusPerNode)
	}
	out.setList("nodes", s.nodeNames)
	for _, option := range textOptions {
		value := *o.texts[option.attribute]
		if option.attribute == "max_run" && o.Terminal {
			value = cmp.Or(value, TerminalTimeLimit)
		}
		if value != "" {
			out.set(option.attribute, value)
		}
	}
	for _, name := range slices.Sorted(maps.Keys(o.counts)) {
		out.set(name, *o.counts[name])
	}
	o.setDependencies(&out)
	out.setMap("labels", o.labels)
	return out
}

// programAttributes returns the command, with its files, environment and volumes.
func (o *Options) programAttributes(argv []string) object {
	var out object
	if o.Project != "" {
		out.set(gang.FieldProject, o.Project)
	}
	out.setList(gang.FieldInclude, o.Include)
	if len(o.setup) > 0 {
		out.set(gang.FieldSetup, setupScript(o.setup))
	}
	out.set(gang.OverrideCommand, argv[0])
	out.setList(gang.OverrideArgs, argv[1:])
	out.setMap(gang.OverrideEnv, o.env)

	// spawns_workers and expand_variables are set only where they matter, so that other commands also run on nodes
	// that predate these attributes.
	if s, _ := o.shape(); s.gpus > 1 && *o.texts["processes"] == "node" {
		out.set("spawns_workers", true)
	}
	texts := slices.Concat(argv, slices.Collect(maps.Values(o.env)), slices.Collect(maps.Values(o.secrets)))
	if slices.ContainsFunc(texts, taskconfig.HasRunVariable) {
		out.set("expand_variables", false)
	}

	var volumes []map[string]any
	for _, v := range o.volumes {
		volumes = append(volumes, map[string]any{"source": v.Source, "destination": v.Destination, "read_only": v.ReadOnly})
	}
	if len(volumes) > 0 {
		out.set(gang.OverrideVolumes, volumes)
	}
	return out
}

// setupScript joins the commands of -setup. Each gets a subshell, because the shell's -e would overlook the failure of
// a list such as "a && b" that is not the last.
func setupScript(commands []string) string {
	if len(commands) == 1 {
		return commands[0]
	}
	return "( " + strings.Join(commands, " ); ( ") + " )"
}

// secretAttributes returns the attributes that hold secrets.
func (o *Options) secretAttributes() object {
	var out, env object
	for _, name := range slices.Sorted(maps.Keys(o.secrets)) {
		env.set(name, secret{variable: name, value: o.secrets[name]})
	}
	if len(env) > 0 {
		out.set(gang.FieldSecretEnv, env)
	}
	if o.imageUser != "" {
		password := secret{variable: passwordName, value: o.getenv(PasswordVariable)}
		out.set(gang.FieldImageAuth, object{{"username", o.imageUser}, {"password", password}})
	}
	return out
}

// lifecycleAttributes returns the attributes that decide when the gang ends, and how it restarts.
func (o *Options) lifecycleAttributes() object {
	var out object
	out.set("retry_program", false)
	if o.Terminal {
		out.set("end_with_member_0", true)
	}
	if o.Checkpoint {
		out.set("checkpoint", object{})
	}
	return out
}

var scriptPath = regexp.MustCompile(`^[\w./-]+\.(py|sh|sbatch|slurm)$`)

// nameFor names a gang after its first script, as "train" for "torchrun train.py", or else after its program.
func nameFor(argv []string) string {
	program := argv[0]
	if i := slices.IndexFunc(argv, scriptPath.MatchString); i >= 0 {
		program = strings.TrimSuffix(argv[i], path.Ext(argv[i]))
	}
	return gang.NameFromJob(path.Base(program))
}
