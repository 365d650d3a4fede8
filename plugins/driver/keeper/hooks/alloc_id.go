package hooks

import (
	"context"
	"maps"
	"strings"

	"github.com/google/uuid"

	"github.com/gangd/gangd/plugins/driver/keeper/launch"
	"github.com/gangd/gangd/plugins/driver/keeper/machine"
)

// AllocID gives each gang after a lane's reset unique NOMAD_ALLOC_ID and NOMAD_JOB_ID variables, because jobs name
// their files after them.
type AllocID struct{ launch.LaneOnly }

func (AllocID) PrepareLane(_ context.Context, a machine.Prepare, d *launch.LaneDraft) error {
	if a.AfterReset {
		id := uuid.NewString()
		env := make(map[string]string)
		maps.Copy(env, d.Lane.Env)
		env["NOMAD_ALLOC_ID"] = id
		env["NOMAD_SHORT_ALLOC_ID"] = id[:8]
		for _, name := range []string{"NOMAD_JOB_ID", "NOMAD_JOB_NAME", "NOMAD_ALLOC_NAME"} {
			env[name] = strings.Replace(env[name], d.Lane.JobID, d.Lane.JobID+"-"+id[:8], 1)
		}
		env["NOMAD_JOB_PARENT_ID"] += "-" + id[:8]
		d.Lane.Env = env
		d.Program.Env = env
	}
	return nil
}
