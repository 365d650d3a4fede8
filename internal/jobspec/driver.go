package jobspec

import (
	"cmp"
	"path"
	"slices"
	"strings"

	"github.com/gangd/gangd/internal/gang"
)

// translateExecConfig translates the config of exec and raw_exec, whose tasks start in the task directory.
func (t *translation) translateExecConfig(config block, driver string) {
	command := t.path(config.takeString("command"), config, "command")
	if command == "" {
		config.refuse("command", "is required")
	}
	if driver == "exec" && strings.HasPrefix(command, "/local/") {
		command = command[1:]
	}
	for i, file := range t.jobspec.Files { // Nomad looks here before PATH, and makes the file executable
		if file.Destination == path.Join("local", command) || file.Destination == path.Join(".", command) {
			command = "./" + file.Destination
			t.jobspec.Files[i].Mode = file.Mode | 0o555
		}
	}
	command = t.findUploadedCommand(command)
	if t.env.values["PATH"] != "" && !strings.Contains(command, "/") {
		config.note("command", "gangd searches the PATH in env, whereas Nomad searches the node's")
	}
	args := t.arguments(config, "args")
	t.jobspec.Chroot = driver == "exec"
	if dir := gang.ChrootDirectory(append([]string{command}, args...)); dir != "" && !t.jobspec.Chroot {
		config.note("args", "/%s is the host's path: the task's own is ${%s}", dir, taskDirectories[dir])
	}
	t.set(gang.OverrideCommand, command, config.pathOf("command"))
	t.set(gang.OverrideArgs, append([]string{}, args...), config.pathOf("args"))
	t.set("work_dir", t.workDir(config), config.pathOf("work_dir"))
	dropModes(config, "ipc_mode", "pid_mode")
	config.finish()
}

// workDir translates the work_dir of exec and raw_exec. With a project, a relative path is in the project.
func (t *translation) workDir(config block) string {
	written := config.takeString("work_dir")
	dir := cmp.Or(t.path(written, config, "work_dir"), ".")
	for _, variable := range taskDirectories {
		if t.attributes[gang.FieldProject] != nil && strings.HasPrefix(written, "${"+variable+"}") {
			return "${NOMAD_TASK_DIR}/../" + dir
		}
	}
	return dir
}

// translateContainerConfig translates the config of docker and podman. Their command and args are the image's CMD.
func (t *translation) translateContainerConfig(config block) {
	image := t.literal(strings.TrimPrefix(config.takeString("image"), "docker://"), config, "image")
	if image == "" {
		config.refuse("image", "is required")
	}
	t.set(gang.OverrideImage, strings.TrimPrefix(image, "https://"), config.pathOf("image"))
	for _, auth := range config.takeBlocks("auth", "") {
		credentials := gang.RegistryAuth{Username: t.literal(auth.takeString("username"), auth, "username"), Password: t.literal(auth.takeString("password"), auth, "password")}
		if credentials != (gang.RegistryAuth{}) {
			t.set("image_auth", credentials, auth.pathOf(""))
		}
		auth.drop("server_address", "email") // the image names its registry
		auth.finish()
	}
	t.translateContainerCommand(config)
	for _, field := range []string{"work_dir", "working_dir"} {
		if dir := config.takeString(field); dir != "" {
			t.set("work_dir", t.path(dir, config, field), config.pathOf(field))
		}
	}
	t.translateBinds(config)
	if config.fields["network_mode"] == "host" {
		config.drop("network_mode")
	}
	if config.fields["runtime"] == "nvidia" {
		config.drop("runtime")
	}
	dropModes(config, "ipc_mode")
	config.drop("force_pull", "ports") // every submission resolves the tag, and every port is open
	config.finish()
}

func (t *translation) translateContainerCommand(config block) {
	if program, single := config.fields["entrypoint"].(string); single { // Podman's older form
		config.fields["entrypoint"] = []string{program}
	}
	var args []string
	if entrypoint := config.takeStrings("entrypoint"); len(entrypoint) > 0 {
		config.fields["entrypoint"] = entrypoint[1:]
		args = t.arguments(config, "entrypoint")
		if entrypoint[0] == "" { // this clears the image's entrypoint
			config.refuse("entrypoint", "must not be empty: name the program in it")
		}
		t.set(gang.OverrideCommand, t.path(entrypoint[0], config, "entrypoint"), config.pathOf("entrypoint"))
	}
	if command := config.takeString("command"); command != "" {
		args = append(args, t.interpolate(command, config, "command"))
	}
	args = append(args, t.arguments(config, "args")...)
	if len(args) > 0 {
		t.set(gang.OverrideArgs, args, config.pathOf("args"))
	}
}

func (t *translation) arguments(config block, field string) []string {
	args := config.takeStrings(field)
	for i, arg := range args {
		args[i] = t.interpolate(arg, config, field)
	}
	return args
}

// dropModes ignores the given namespace mode fields, with a note. These modes only let a task's own processes see
// each other, which they always can in a gang.
func dropModes(config block, fields ...string) {
	for _, field := range fields {
		if mode := config.takeString(field); mode != "" {
			config.note(field, "not used: a member's processes share their namespaces, and cannot see other tenants'")
		}
	}
}

// translateBinds translates a container's mounts. A named volume becomes the host volume of that name.
func (t *translation) translateBinds(config block) {
	for _, volume := range config.takeStrings("volumes") {
		parts := append(strings.SplitN(volume, ":", 3), "", "")
		for option := range strings.SplitSeq(parts[2], ",") {
			switch option {
			case "", "ro", "rw", "rbind", "private", "rprivate", "exec", "nocopy", "cached", "delegated", "consistent": // defaults, or without effect on Linux
			case "z", "Z":
				config.note("volumes", "option %s is not used: gangd does not relabel files for SELinux", option)
			default:
				config.refuse("volumes", "option %q of %s is not supported: remove it", option, parts[1])
			}
		}
		t.addBind(gang.Volume{Source: parts[0], Destination: parts[1], ReadOnly: slices.Contains(strings.Split(parts[2], ","), "ro")}, config, "volumes")
	}
	for _, mount := range append(config.takeBlocks("mount", ""), config.takeBlocks("mounts", "")...) {
		v := gang.Volume{Source: mount.takeString("source"), Destination: mount.takeString("target"), ReadOnly: take[bool](mount, "readonly")}
		switch kind := cmp.Or(mount.takeString("type"), "volume"); {
		case kind == "bind":
			t.addBind(v, mount, "")
		case kind == "volume" && v.Source != "":
			v.Source = t.literal(v.Source, mount, "source")
			v.Destination = t.path(v.Destination, mount, "target")
			mount.note("", "a gang has no Docker volumes, so it mounts the host volume %q", v.Source)
			t.addMount(v, mount)
		default:
			mount.refuse("type", "%q is not supported: use a host volume, or write below ${NOMAD_TASK_DIR}", kind)
			continue
		}
		mount.finish()
	}
}

func (t *translation) addBind(v gang.Volume, b block, field string) {
	v.Source = path.Clean(t.relativePath(v.Source, b, field))
	v.Destination = t.path(v.Destination, b, field)
	if rest, shared := strings.CutPrefix(v.Source+"/", "../alloc/"); shared {
		v.Source = path.Join("alloc", rest)
	}
	if path.IsAbs(v.Source) {
		b.note(field, "%s is a path on each node, which the tenant's user must be able to reach or create", v.Source)
		t.origins[gang.OverrideVolumes] = b.pathOf(field)
	}
	t.jobspec.Binds = append(t.jobspec.Binds, v)
	t.origins[gang.FieldJobspec] = cmp.Or(t.origins[gang.FieldJobspec], b.pathOf(field))
}
