package task

import (
	"os"
	"os/user"
	"path/filepath"
)

// setUserEnv makes HOME, USER and LOGNAME describe the task's user. Nomad passes on
// its own values, which this plugin has inherited too; a different value comes from
// the template and is kept. A user without a home directory gets the task's.
func setUserEnv(env map[string]string, name, taskDir string) {
	u, err := lookupUser(name)
	if err != nil {
		return // laneConfig reports an unknown user
	}
	home := u.HomeDir
	if info, err := os.Stat(home); err != nil || !info.IsDir() || home == "/" {
		home = filepath.Join(taskDir, "local")
	}
	for variable, value := range map[string]string{"HOME": home, "USER": u.Username, "LOGNAME": u.Username} {
		if env[variable] == "" || name != "" && env[variable] == os.Getenv(variable) {
			env[variable] = value
		}
	}
}

func lookupUser(name string) (*user.User, error) {
	if name == "" {
		return user.Current()
	}
	if u, err := user.Lookup(name); err == nil {
		return u, nil
	}
	return user.LookupId(name)
}

// dropAgentEnv removes inherited variables that do not suit a user of run_as. The keeper sets them instead.
func dropAgentEnv(env map[string]string) {
	for _, variable := range []string{"HOME", "USER", "LOGNAME", "TMPDIR"} {
		if env[variable] == os.Getenv(variable) {
			delete(env, variable)
		}
	}
}
