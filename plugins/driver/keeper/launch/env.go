package launch

import (
	"cmp"
	"encoding/json"
	"fmt"
	"maps"
	"net"
	"regexp"
	"slices"
	"strconv"
	"strings"

	"github.com/gangd/gangd/internal/node/link/linkpb"
	"github.com/gangd/gangd/internal/nomad/taskconfig"
	"github.com/gangd/gangd/plugins/driver/keeper/taskdir"
	"github.com/gangd/gangd/plugins/driver/lane"
)

var paramName = regexp.MustCompile(`^\w+$`)

// Environ returns all variables of a rank, before expansion. torchrun's variables have the values that gangd assigns.
// It calls EnterRank.
func (d *RunDraft) Environ(local int) map[string]string {
	return envMap(d.sharedPaths(envList(d.env(local, d.runEnv(local)))...))
}

// env merges a rank's variables, from the lowest precedence to the highest. As with torchrun, every
// rank sees all GPUs of its lane, and LOCAL_RANK selects one.
func (d *RunDraft) env(local int, rankVars map[string]string) map[string]string {
	identity := map[string]string{
		"LOCAL_RANK":          strconv.Itoa(local),
		"LOCAL_WORLD_SIZE":    strconv.Itoa(d.Lane.Ranks()),
		"GANGD_GPUS_PER_NODE": strconv.Itoa(len(d.Lane.GPUs)),
		"GANGD_LANE":          d.Lane.Lane,
		lane.EnvDir:           string(d.LaneDir),
	}
	if d.Lane.StopTimeout > 0 {
		identity["GANGD_STOP_TIMEOUT_MS"] = fmt.Sprint(d.Lane.StopTimeout.Milliseconds())
	}
	env := d.defaultEnv()
	for _, layer := range []map[string]string{d.IsolationEnv, d.Localities[local].Env, d.Program.Env, identity, d.fixedEnv(), d.ModelEnv, rankVars} {
		maps.Copy(env, layer)
	}
	d.addTorchrunDefaults(env)
	return env
}

// fixedEnv returns the variables that describe the lane's GPUs and network. Templates, gangs and images cannot override them.
func (d *RunDraft) fixedEnv() map[string]string {
	env := d.DeviceEnv()
	if d.Lane.PrivateNetwork {
		env["GANGD_PRIVATE_NETWORK"] = "1"
		env["GLOO_SOCKET_IFNAME"] = "lo"
		env["NCCL_SOCKET_IFNAME"] = "lo"
	}
	return env
}

// defaultEnv returns the variables of torchrun that a template may override.
func (d *RunDraft) defaultEnv() map[string]string {
	env := map[string]string{"ROLE_NAME": "default"}
	env["PYTHONUNBUFFERED"] = "1" // buffered output would end up in the log of the lane's next gang
	if name := d.glooInterface(); name != "" {
		env["GLOO_SOCKET_IFNAME"] = name
	}
	if d.Lane.Ranks() > 1 {
		env["OMP_NUM_THREADS"] = "1"
	}
	if !d.Lane.Resident() {
		env["TORCHELASTIC_RESTART_COUNT"] = "0" // every attempt is a new launch
		env["TORCHELASTIC_MAX_RESTARTS"] = "0"
		env["TORCHELASTIC_USE_AGENT_STORE"] = "False"
		env["TORCH_NCCL_ASYNC_ERROR_HANDLING"] = "1"
		maps.Copy(env, slurmArrayEnv(d.Pipeline))
	}
	return env
}

// runEnv returns the variables that identify one rank of a run. Apart from
// GANGD_*, they are those of torchrun's LocalElasticAgent.
func (d *RunDraft) runEnv(local int) map[string]string {
	run := d.Run
	env := d.rendezvousEnv(run, local, d.MasterAddress, d.MasterPort)
	env["TORCHELASTIC_RUN_ID"] = run.GetGang()
	env["GANGD_GANG_ID"] = run.GetGang()
	env["GANGD_ATTEMPT"] = strconv.Itoa(int(run.GetAttempt()))
	d.addPipelineEnv(env)
	d.addSourceEnv(env)
	maps.Copy(env, d.Env)
	if d.EnterRank != nil {
		maps.Copy(env, d.EnterRank(local))
	}
	if !d.Lane.Resident() {
		d.addProgramEnv(env)
		d.addJobspecEnv(env)
	}
	return env
}

// rendezvousEnv returns the variables with which a rank joins the other ranks.
func (d *RunDraft) rendezvousEnv(run *linkpb.Run, local int, masterAddress string, masterPort uint32) map[string]string {
	rank := strconv.Itoa(int(run.GetFirstRank()) + local)
	world := int(run.GetWorld())
	return map[string]string{
		"RANK":             rank,
		"WORLD_SIZE":       strconv.Itoa(world),
		"GROUP_RANK":       strconv.Itoa(int(run.GetMember())),
		"GROUP_WORLD_SIZE": strconv.Itoa(world / d.Lane.Ranks()),
		"ROLE_RANK":        rank,
		"ROLE_WORLD_SIZE":  strconv.Itoa(world),
		"MASTER_ADDR":      masterAddress,
		"MASTER_PORT":      strconv.Itoa(int(masterPort)),
	}
}

// addPipelineEnv sets the variables of a gang that is an array element, or that depends on other gangs.
func (d *RunDraft) addPipelineEnv(env map[string]string) {
	if d.Lane.Resident() { // a warm runner would keep the previous gang's values
		env["GANGD_ARRAY_ID"] = ""
		env["GANGD_ARRAY_INDEX"] = ""
		env["GANGD_ARRAY_SIZE"] = ""
		env["GANGD_INPUT_DIR"] = ""
	}
	if a := d.Pipeline.Array; a != nil {
		env["GANGD_ARRAY_ID"] = string(a.ID)
		env["GANGD_ARRAY_INDEX"] = strconv.Itoa(a.Index)
		env["GANGD_ARRAY_SIZE"] = strconv.Itoa(a.Size)
	}
	if len(d.Pipeline.Inputs) > 0 {
		env["GANGD_INPUT_DIR"] = d.Task.Join(taskdir.RunInputs(d.Run))
	}
}

// addProgramEnv sets the variables that give a program with protocol "none" the information that a runner gets in its
// run order. Each param that can be a variable becomes one: a string unchanged, and any other value as JSON.
func (d *RunDraft) addProgramEnv(env map[string]string) {
	env["NODE_RANK"] = strconv.Itoa(int(d.Run.GetMember()))
	env["GANGD_GPUS"] = strconv.Itoa(int(d.Run.GetWorld()) * d.Lane.GPUsPerRank())
	env["GANGD_OUTPUT_DIR"] = d.Task.Join(taskdir.RunOutput(d.Run))
	env["GANGD_PARAMS"] = cmp.Or(string(d.Run.GetParams()), "{}")
	var params map[string]json.RawMessage
	_ = json.Unmarshal(d.Run.GetParams(), &params) // empty if the gang has none
	for name, raw := range params {
		var value string
		if json.Unmarshal(raw, &value) != nil {
			value = string(raw)
		}
		if paramName.MatchString(name) && !strings.ContainsRune(value, 0) {
			env[taskconfig.ParamPrefix+name] = value
		}
	}
}

// addJobspecEnv adds to env the variables that Nomad would give the job's own task.
func (d *RunDraft) addJobspecEnv(env map[string]string) {
	j := d.Overrides.Jobspec
	run := d.Run
	if j == nil {
		return
	}
	address := d.Lane.Node.AdvertiseAddress
	for name, port := range d.env(0, env) {
		if label, isPort := strings.CutPrefix(name, "GANGD_PORT_"); isPort {
			for _, prefix := range []string{"NOMAD_", "NOMAD_HOST_", "NOMAD_ALLOC_"} {
				env[prefix+"PORT_"+label] = port
				env[prefix+"IP_"+label] = address
				env[prefix+"ADDR_"+label] = net.JoinHostPort(address, port)
			}
		}
	}
	maps.Copy(env, j.Env)
	index := int(run.GetMember())
	if a := d.Pipeline.Array; a != nil && j.IndexFromArray {
		index = a.Index
	}
	env["NOMAD_ALLOC_INDEX"] = strconv.Itoa(index)
	env["NOMAD_ALLOC_NAME"] = fmt.Sprintf("%s.%s[%d]", j.Env["NOMAD_JOB_ID"], j.Env["NOMAD_GROUP_NAME"], index)
}

// prependPythonPath puts d.PythonPath before any PYTHONPATH that the NAME=VALUE pairs in env have.
func (d *RunDraft) prependPythonPath(env []string) []string {
	if d.PythonPath == "" {
		return env
	}
	variables := envMap(env)
	paths := d.sharedPaths(d.PythonPath)
	if own := variables["PYTHONPATH"]; own != "" {
		paths = append(paths, own)
	}
	variables["PYTHONPATH"] = strings.Join(paths, ":")
	return envList(variables)
}

// envMap parses NAME=VALUE pairs. The last value of a variable wins.
func envMap(list []string) map[string]string {
	env := make(map[string]string, len(list))
	for _, variable := range list {
		name, value, _ := strings.Cut(variable, "=")
		env[name] = value
	}
	return env
}

func envList(env map[string]string) (list []string) {
	for _, name := range slices.Sorted(maps.Keys(env)) {
		list = append(list, name+"="+env[name])
	}
	return list
}
