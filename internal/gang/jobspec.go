package gang

import (
	"cmp"
	"maps"
	"path"
	"regexp"
	"slices"
	"strings"
	"time"
)

// DefaultTemplate is the shipped template that allows every override. It runs the commands of `gangd run`, and Nomad
// jobs, unless they name another template.
const DefaultTemplate = "jobspec"

// FieldJobspec is the attribute that carries a Jobspec. The template must allow the override "env", and also "files"
// if the Jobspec has files.
const FieldJobspec = "jobspec"

// Limits of a Jobspec, which is stored in Consul.
const (
	MaxJobspecBytes   = 64 << 10 // total size of all files
	maxJobspecEntries = 32       // applies to files and to binds separately
)

// MaxKillTimeout is the default max_kill_timeout of a Nomad client. It limits how long a job can delay a preemption.
const MaxKillTimeout = 30 * time.Second

// KillSignals are the values of a task's kill_signal.
var KillSignals = []string{"SIGABRT", "SIGALRM", "SIGHUP", "SIGINT", "SIGKILL", "SIGQUIT", "SIGTERM", "SIGUSR1", "SIGUSR2", "SIGWINCH"}

// Jobspec holds the settings of a gang that was translated from a Nomad job. With them, each member's environment
// resembles that of the job's task.
type Jobspec struct {
	// Env holds Nomad's variables for the job's names and meta, such as NOMAD_JOB_NAME.
	Env map[string]string `json:"env,omitempty"`
	// OmitWorkerEnv removes the variables of a torchrun worker from a process with several GPUs. It is false in jobs
	// that a release before 0.5 translated, so that those jobs resume with their original environment.
	OmitWorkerEnv bool `json:"omit_worker_env,omitempty"`
	// KeepEnv names the variables that OmitWorkerEnv does not remove.
	KeepEnv []string `json:"keep_env,omitempty"`
	// ShareNodes lets members share nodes if the cluster has fewer nodes than the gang needs.
	ShareNodes bool `json:"share_nodes,omitempty"`
	// IndexFromArray makes NOMAD_ALLOC_INDEX the gang's index in its array, instead of the member's number.
	IndexFromArray bool `json:"index_from_array,omitempty"`
	// Files are the rendered template blocks.
	Files []JobspecFile `json:"files,omitempty"`
	// Binds mount paths in the container, with the rights of the lane's user. A relative source is in the task directory.
	Binds []Volume `json:"binds,omitempty"`
	// User is the task's user. It must be the tenant's user, or else a user of the gang's own image.
	User UnixUser `json:"user,omitempty"`
	// Interpolated means that ${NAME} in args and env is literal text. It also means that args, env and the files may
	// refer to the node's environment.
	Interpolated bool `json:"interpolated,omitempty"`
	// KillSignal stops the task's main process. If it is empty, the process group gets SIGTERM.
	KillSignal string `json:"kill_signal,omitempty"`
	// KillTimeoutMillis replaces the template's kill_grace. It is limited to the larger of kill_grace and MaxKillTimeout.
	KillTimeoutMillis uint32 `json:"kill_timeout_ms,omitempty"`
	// Chroot mounts the task's directories at /local, /alloc and /secrets, as Nomad's exec driver does.
	Chroot bool `json:"chroot,omitempty"`
}

// HasChroot reports whether Chroot is set. j may be nil.
func (j *Jobspec) HasChroot() bool { return j != nil && j.Chroot }

var chrootPath = regexp.MustCompile(`(?:^|[\s=:,"'<>(;&|])/(local|alloc|secrets)(?:[^\w.-]|$)`)

// ChrootDirectory returns the name of the first of /local, /alloc and /secrets that the texts mention, or "".
func ChrootDirectory(texts []string) string {
	if match := chrootPath.FindStringSubmatch(strings.Join(texts, " ")); match != nil {
		return match[1]
	}
	return ""
}

// jobspecTexts returns the values in which a translated job can name a path.
func (o *Overrides) jobspecTexts() []string {
	texts := slices.Concat([]string{o.Command, o.WorkDir}, o.Args, o.Environ())
	for _, file := range o.Jobspec.Files {
		texts = append(texts, file.Data)
	}
	for _, bind := range o.Jobspec.Binds {
		texts = append(texts, bind.Source)
	}
	return texts
}

// SharedPaths returns the sources of the writable binds outside the task directory, which may be shared storage.
func (o *Overrides) SharedPaths() (paths []string) {
	if o == nil || o.Jobspec == nil {
		return nil
	}
	for _, bind := range o.Jobspec.Binds {
		if path.IsAbs(bind.Source) && !bind.ReadOnly {
			paths = append(paths, bind.Source)
		}
	}
	return paths
}

// BindsHostPaths reports whether a bind's source is outside the task directory. The template must then allow the
// override "volumes".
func (j *Jobspec) BindsHostPaths() bool {
	return j != nil && slices.ContainsFunc(j.Binds, func(bind Volume) bool { return path.IsAbs(bind.Source) })
}

// JobspecFile is a file in the task directory. The keeper expands the run variables in its data.
type JobspecFile struct {
	Destination string `json:"destination"`
	Mode        uint32 `json:"mode"`
	Data        string `json:"data"`
}

var jobspecVariable = regexp.MustCompile(`^NOMAD_(JOB_ID|JOB_NAME|GROUP_NAME|TASK_NAME|META_\w+)$`)

// InTaskDirectory reports whether a path is clean, relative, and does not leave the task directory.
func InTaskDirectory(name string) bool {
	return len(name) <= maxPathBytes && filePath.MatchString(name) && path.Clean(name) == name && !slices.Contains(strings.Split(name, "/"), "..")
}

func (j *Jobspec) validate(f *fieldErrors, volumes []Volume) {
	if j == nil {
		return
	}
	if j.KillSignal != "" && !slices.Contains(KillSignals, j.KillSignal) {
		f.addInvalid(FieldJobspec, "kill_signal must be one of %s", strings.Join(KillSignals, ", "))
	}
	if j.User != "" && !j.User.validInImage() {
		f.addInvalid("user", "%.80q must be NAME, UID, NAME:GROUP or UID:GID", j.User)
	}
	var variables []string
	for _, name := range slices.Sorted(maps.Keys(j.Env)) {
		variables = append(variables, name+"="+j.Env[name])
		if !jobspecVariable.MatchString(name) {
			f.addInvalid(FieldJobspec, "%.80q is not one of the variables with a job's names and meta", name)
		}
	}
	f.checkProcessStrings(FieldJobspec, variables)
	f.checkProcessStrings(FieldJobspec, j.KeepEnv)
	if len(j.Files) > maxJobspecEntries || len(j.Binds) > maxJobspecEntries {
		f.addInvalid(FieldJobspec, "a task can have at most %d templates and %[1]d mounts", maxJobspecEntries)
		return
	}
	size := 0
	for _, file := range j.Files {
		size += len(file.Data)
		if !InTaskDirectory(file.Destination) || file.Destination == "." || file.Mode > 0o777 {
			f.addInvalid(FieldJobspec, "%.300q must be a file in the task directory, such as local/run.sh, with ordinary permissions", file.Destination)
		}
	}
	if size > MaxJobspecBytes {
		f.addInvalid(FieldJobspec, "%d bytes of templates exceed the limit of %d; list large files in the meta key gangd_files instead, which puts them in local/", size, MaxJobspecBytes)
	}
	for _, bind := range j.Binds {
		inside, absolute := strings.CutPrefix(path.Clean(bind.Destination), "/")
		switch {
		case absolute && reservedForBinds.MatchString(inside):
			f.addInvalid(FieldJobspec, "cannot mount at %.300q, which is reserved for the image, the kernel or gangd; choose another destination", bind.Destination)
		case !InTaskDirectory(strings.TrimPrefix(bind.Source, "/")) || !absolute || !InTaskDirectory(inside):
			f.addInvalid(FieldJobspec, "cannot mount %.300q at %.300q: the source must be absolute or in the task directory, and the destination absolute", bind.Source, bind.Destination)
		case slices.ContainsFunc(volumes, func(v Volume) bool { return path.Join("/", v.Destination) == "/"+inside }):
			f.addInvalid(FieldJobspec, "two mounts have the destination %q; remove one", "/"+inside)
		}
		volumes = append(volumes, bind)
	}
}

var reservedForBinds = regexp.MustCompile(`^($|proc(/|$)|run/gangd-)`)

var notInName = regexp.MustCompile(`[^a-z0-9]+`)

// NameFromJob derives a valid gang name from the ID of a Nomad job.
func NameFromJob(id string) string {
	name := strings.Trim(notInName.ReplaceAllString(strings.ToLower(id), "-"), "-")
	return cmp.Or(strings.TrimRight(name[:min(len(name), MaxNameLen)], "-"), "job")
}
