package hooks

import (
	"errors"
	"maps"

	"github.com/gangd/gangd/internal/gang"
	"github.com/gangd/gangd/internal/nomad/taskconfig"
	"github.com/gangd/gangd/plugins/driver/keeper/launch"
)

// markVariables marks the references to run variables, such as ${RANK}, in a gang's args and env, so that they are
// expanded when a rank starts. If `gangd submit` has already marked them in a translated job, markVariables inserts
// the values from the node's environment instead. A gang with expand_variables = false has no references.
func markVariables(d *launch.LaneDraft, o *gang.Overrides) (err error) {
	rewrite := func(text string) string { return taskconfig.DeferRunVariables(text, nil) }
	if o.Literal {
		rewrite = taskconfig.QuoteRunVariables
	} else if j := o.Jobspec; j != nil && j.Interpolated {
		env := make(map[string]string)
		maps.Copy(env, d.IsolationEnv)
		maps.Copy(env, d.Lane.Env)
		rewrite = func(text string) string {
			expanded := taskconfig.ExpandInherited(text, env)
			// The template's variables may be secret. They may be inserted only if the gang's own command receives them anyway.
			if (o.Command == "" || d.Lane.Wrapped()) && expanded != taskconfig.ExpandInherited(text, nil) {
				err = errors.New("only a job with its own command, and without an image or launcher, can read the node's environment: define the variable in env")
			}
			return expanded
		}
		for i := range j.Files {
			j.Files[i].Data = rewrite(j.Files[i].Data)
		}
	}
	for i, arg := range o.Args {
		o.Args[i] = rewrite(arg)
	}
	for name, value := range o.Env {
		o.Env[name] = rewrite(value)
	}
	return err
}
