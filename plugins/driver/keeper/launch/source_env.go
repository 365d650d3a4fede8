package launch

// addSourceEnv sets the variables that name the git revision of the gang's project.
func (d *RunDraft) addSourceEnv(env map[string]string) {
	commit := d.Run.GetGitCommit()
	if commit == "" && !d.Lane.Resident() { // a warm runner would keep the previous gang's values
		return
	}
	env["GANGD_GIT_COMMIT"] = commit
	switch {
	case commit == "":
		env["GANGD_GIT_MODIFIED"] = ""
	case d.Run.GetGitModified():
		env["GANGD_GIT_MODIFIED"] = "1"
	default:
		env["GANGD_GIT_MODIFIED"] = "0"
	}
}
