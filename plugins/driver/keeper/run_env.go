package keeper

import (
	"cmp"
	"encoding/json"
	"fmt"
	"maps"
	"path/filepath"
	"regexp"
	"slices"
	"strconv"
	"strings"

	"github.com/gangd/gangd/internal/node/link/linkpb"
	"github.com/gangd/gangd/internal/nomad/taskconfig"
	"github.com/gangd/gangd/plugins/driver/keeper/machine"
	"github.com/gangd/gangd/plugins/driver/process"
)

// maxCommandBytes is the most that Linux lets a process start with.
const maxCommandBytes = 6 << 20

var paramName = regexp.MustCompile(`^\w+$`)

// runEnv returns the variables that identify one rank of a run. Apart from
// GANGD_*, they are those of torchrun's LocalElasticAgent.
func (r *ranks) runEnv(run *linkpb.Run, local int, address string, port uint32) map[string]string {
	rank, world := strconv.Itoa(int(run.GetFirstRank())+local), int(run.GetWorld())
	env := map[string]string{
		"RANK":                rank,
		"WORLD_SIZE":          strconv.Itoa(world),
		"GROUP_RANK":          strconv.Itoa(int(run.GetMember())),
		"GROUP_WORLD_SIZE":    strconv.Itoa(world / r.cfg.Ranks()),
		"ROLE_RANK":           rank,
		"ROLE_WORLD_SIZE":     strconv.Itoa(world),
		"MASTER_ADDR":         address,
		"MASTER_PORT":         strconv.Itoa(int(port)),
		"TORCHELASTIC_RUN_ID": run.GetGang(),
		"GANGD_GANG_ID":       run.GetGang(),
		"GANGD_ATTEMPT":       strconv.Itoa(int(run.GetAttempt())),
	}
	r.addPipelineEnv(env, run)
	return env
}

// defaultEnv returns the variables of torchrun that a template may override.
func (r *ranks) defaultEnv() map[string]string {
	env := map[string]string{"ROLE_NAME": "default"}
	env["PYTHONUNBUFFERED"] = "1" // buffered output would end up in the log of the lane's next gang
	if r.cfg.Ranks() > 1 {
		env["OMP_NUM_THREADS"] = "1"
	}
	if r.cfg.Protocol == taskconfig.ProtocolNone {
		env["TORCHELASTIC_RESTART_COUNT"] = "0" // every attempt is a new launch
		env["TORCHELASTIC_MAX_RESTARTS"] = "0"
		env["TORCHELASTIC_USE_AGENT_STORE"] = "False"
		env["TORCH_NCCL_ASYNC_ERROR_HANDLING"] = "1"
	}
	return env
}

// programEnv returns, for protocol "none", what a runner finds in its run order.
func (r *ranks) programEnv(run *linkpb.Run) map[string]string {
	env := map[string]string{
		"NODE_RANK":           strconv.Itoa(int(run.GetMember())),
		"GANGD_GPUS":          strconv.Itoa(int(run.GetWorld()) * r.cfg.GPUsPerRank()),
		"GANGD_GPUS_PER_NODE": strconv.Itoa(len(r.cfg.GPUs)),
		"GANGD_OUTPUT_DIR":    filepath.Join(r.cfg.TaskDir, runOutputDir(run)),
		envHostfile:           r.localPath(hostfileName),
		"GANGD_PARAMS":        cmp.Or(string(run.GetParams()), "{}"),
	}
	maps.Copy(env, paramEnv(run.GetParams()))
	return env
}

// paramEnv returns a variable for each param that can be one: a string as it is,
// any other value as JSON.
func paramEnv(params []byte) map[string]string {
	var fields map[string]json.RawMessage
	if json.Unmarshal(params, &fields) != nil {
		return nil // the gang has none
	}
	env := make(map[string]string)
	for name, raw := range fields {
		var value string
		if json.Unmarshal(raw, &value) != nil {
			value = string(raw)
		}
		if paramName.MatchString(name) && !strings.ContainsRune(value, 0) {
			env[taskconfig.ParamPrefix+name] = value
		}
	}
	return env
}

// expandCommand replaces the run variables in a command's arguments and environment.
func expandCommand(c process.Command) (process.Command, error) {
	values := make(map[string]string, len(c.Env))
	for _, variable := range c.Env {
		name, value, _ := strings.Cut(variable, "=")
		values[name] = value
	}
	texts, size := slices.Concat(c.Argv, c.Env), 0
	for i, text := range texts {
		if i >= len(c.Argv) && strings.HasPrefix(text, "GANGD_PARAM") {
			continue // params are data
		}
		var err error
		if texts[i], err = taskconfig.ExpandRunVariables(text, values); err != nil {
			return c, fmt.Errorf("%w: %w", machine.ErrInput, err)
		}
		if size += len(texts[i]); size > maxCommandBytes {
			return c, fmt.Errorf("%w: the arguments and environment exceed %d bytes", machine.ErrInput, maxCommandBytes)
		}
	}
	c.Argv, c.Env = slices.Clip(texts[:len(c.Argv)]), texts[len(c.Argv):]
	return c, nil
}
