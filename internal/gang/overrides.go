package gang

import (
	"errors"
	"maps"
	"path"
	"regexp"
	"slices"
	"strings"
)

// Limits of a gang's overrides, which are stored in Consul and sent to every member.
const (
	// MaxOverrideBytes limits the size of the arguments. The same limit applies separately to the environment.
	MaxOverrideBytes = 16 << 10
	MaxFiles         = 128
	MaxFileBytes     = 64 << 20
	maxPathBytes     = 255
)

// Names of the overrides, both as attributes of a gang and in a template's allow_overrides.
const (
	OverrideCommand = "command"
	OverrideArgs    = "args"
	OverrideEnv     = "env"
	OverrideFiles   = "files"
)

// FieldSetup is the attribute for the command that prepares each member. The template must allow the override "command".
const FieldSetup = "setup"

// ErrUploadQuota is wrapped when a tenant has used up the day's upload quota.
var ErrUploadQuota = errors.New("daily upload quota exceeded")

// Overrides is the part of a rank's program that the gang supplies instead of its template.
type Overrides struct {
	// Command replaces the template's command and arguments.
	Command string `json:"command,omitempty"`
	// Args replaces the template's arguments unless it is nil.
	Args []string `json:"args,omitzero"`
	// Env is merged into the template's environment. An empty value removes one of torchrun's variables.
	Env map[string]string `json:"env,omitempty"`
	// SecretEnv is like Env, but its values are never returned or archived. It is a separate field, so that the
	// agents of earlier releases ignore it instead of showing the values.
	SecretEnv Secrets `json:"secret_env,omitempty"`
	// Files are uploaded files, keyed by relative path. A user gives the SHA-256, and the API fills in the other fields.
	Files map[string]Artifact `json:"files,omitempty"`
	// Project lists the uploaded pieces of a gzip-compressed tar archive, in order. The ranks start in the unpacked archive.
	Project []Artifact `json:"project,omitempty"`
	// WorkDir is the ranks' working directory. The template must allow the override "command".
	WorkDir string `json:"work_dir,omitempty"`

	// Image is an OCI reference. Command then replaces its ENTRYPOINT, and Args its CMD.
	Image string `json:"image,omitempty"`
	// ImageAuth is used only during the submission, and is never stored.
	ImageAuth *RegistryAuth `json:"-"`

	// Resources replace the template's resources for each member. A field that is 0 keeps the template's value.
	Resources Need `json:"resources,omitzero"`
	// MemoryMaxMiB is the limit above the reserved memory, as Nomad's memory_max.
	MemoryMaxMiB int `json:"memory_max_mib,omitempty"`
	// Processes is "gpu" or "node", as in a template.
	Processes string `json:"processes,omitempty"`
	// Constraints apply in addition to the template's.
	Constraints []Constraint `json:"constraints,omitempty"`
	// Volumes are mounted in addition to the template's.
	Volumes []Volume `json:"volumes,omitempty"`

	// Ports maps labels to port numbers. For 0, a free port is chosen.
	Ports map[string]int `json:"ports,omitempty"`

	// SpawnsWorkers means that a member's only rank starts the workers for its GPUs. The template must allow the
	// override "processes".
	SpawnsWorkers bool `json:"spawns_workers,omitempty"`

	// Literal means that ${NAME} in Args, Env and SecretEnv is ordinary text.
	Literal bool `json:"literal,omitempty"`

	// Jobspec is set if the gang was translated from a Nomad job.
	Jobspec *Jobspec `json:"jobspec,omitempty"`

	// Setup is a shell command that runs once on each member, before its ranks start.
	Setup string `json:"setup,omitempty"`
}

// overrideUse pairs an attribute of a gang with an override that the template must allow if the attribute is set.
type overrideUse struct {
	attribute, override string
	set                 bool
}

// uses lists every attribute that needs an override. The attribute that is named after an override comes before the
// other attributes that need it.
func (o *Overrides) uses() []overrideUse {
	return []overrideUse{
		{OverrideCommand, OverrideCommand, o.Command != ""},
		{FieldProject, OverrideCommand, len(o.Project) > 0},
		{FieldWorkDir, OverrideCommand, o.WorkDir != ""},
		{FieldSetup, OverrideCommand, o.Setup != ""},
		{OverrideArgs, OverrideArgs, o.Args != nil},
		{"expand_variables", OverrideArgs, o.Literal},
		{OverrideEnv, OverrideEnv, len(o.Env) > 0},
		{FieldSecretEnv, OverrideEnv, len(o.SecretEnv) > 0},
		{FieldJobspec, OverrideEnv, o.Jobspec != nil},
		{OverrideFiles, OverrideFiles, len(o.Files) > 0},
		{FieldProject, OverrideFiles, len(o.Project) > 0},
		{FieldJobspec, OverrideFiles, o.Jobspec != nil && len(o.Jobspec.Files) > 0},
		{OverrideImage, OverrideImage, o.Image != ""},
		{FieldImageAuth, OverrideImage, o.ImageAuth != nil},
		{OverrideCPU, OverrideCPU, o.Resources.CPUMHz != 0},
		{"cores", OverrideCPU, o.Resources.Cores != 0},
		{OverrideMemory, OverrideMemory, o.Resources.MemoryMiB != 0},
		{"memory_max", OverrideMemory, o.MemoryMaxMiB != 0},
		{OverrideProcesses, OverrideProcesses, o.Processes != ""},
		{"spawns_workers", OverrideProcesses, o.SpawnsWorkers},
		{OverrideConstraints, OverrideConstraints, len(o.Constraints) > 0},
		{OverrideVolumes, OverrideVolumes, len(o.Volumes) > 0 || o.Jobspec.BindsHostPaths()},
		{OverridePorts, OverridePorts, len(o.Ports) > 0},
	}
}

// attributeFor returns the first of the gang's attributes that needs an override, or "" if none does.
func (o *Overrides) attributeFor(override string) string {
	for _, use := range o.uses() {
		if use.set && use.override == override {
			return use.attribute
		}
	}
	return ""
}

// Names lists the overrides that are set.
func (o *Overrides) Names() []string {
	if o == nil {
		return nil
	}
	uses := o.uses()
	return slices.DeleteFunc(slices.Clone(OverrideNames), func(name string) bool {
		return !slices.ContainsFunc(uses, func(use overrideUse) bool { return use.set && use.override == name })
	})
}

// Validate checks the overrides. The error joins one FieldError for each invalid override.
func (o *Overrides) Validate() error {
	if o == nil {
		return nil
	}
	var f fieldErrors
	// A launcher would mistake such a command for an option or an assignment.
	if strings.HasPrefix(o.Command, "-") || strings.ContainsAny(o.Command, "=$\x00") || len(o.Command) > maxPathBytes {
		f.addInvalid(OverrideCommand, "must be a program name or path of at most %d bytes, without '=', '$' or a leading '-'; arguments go in args", maxPathBytes)
	}
	f.checkProcessStrings(OverrideArgs, o.Args)
	f.checkProcessStrings(FieldSetup, []string{o.Setup})
	f.checkProcessStrings(OverrideEnv, o.Environ())
	f.checkVariableNames(OverrideEnv, slices.DeleteFunc(slices.Sorted(maps.Keys(o.Env)), IsTorchrunVariable))
	o.validateSecrets(&f)
	o.validateFiles(&f)
	o.validateImage(&f)
	o.validateLane(&f)
	o.Jobspec.validate(&f, o.Destinations())
	return errors.Join(f...)
}

func (f *fieldErrors) checkProcessStrings(field string, values []string) {
	switch all := strings.Join(values, " "); {
	case len(all) > MaxOverrideBytes:
		f.addInvalid(field, "%d bytes exceed the limit of %d; put large input in an uploaded file", len(all), MaxOverrideBytes)
	case strings.ContainsRune(all, 0):
		f.addInvalid(field, "must not contain NUL bytes")
	}
}

var (
	envName = regexp.MustCompile(`^[A-Za-z_][A-Za-z0-9_]*$`)
	// reservedEnv matches the variables that give a rank its identity, peers and GPUs.
	reservedEnv = regexp.MustCompile(`^((GANGD|NOMAD)_.*|(LOCAL_|GROUP_|ROLE_|NODE_)?(RANK|WORLD_SIZE)|MASTER_(ADDR|PORT)|(CUDA|NVIDIA)_VISIBLE_DEVICES)$`)
	filePath    = regexp.MustCompile(`^[\pL\pN ._+=,@-]+(/[\pL\pN ._+=,@-]+)*$`)
)

// Environ returns Env as sorted NAME=VALUE strings.
func (o *Overrides) Environ() []string {
	var list []string
	for _, name := range slices.Sorted(maps.Keys(o.Env)) {
		list = append(list, name+"="+o.Env[name])
	}
	return list
}

func (f *fieldErrors) checkVariableNames(field string, names []string) {
	for _, name := range names {
		if !envName.MatchString(name) {
			f.addInvalid(field, "%q is not a valid variable name", name)
			return
		}
		if reservedEnv.MatchString(name) {
			f.addRefusal(field, "%s is reserved for gangd", name)
			return
		}
	}
}

func (o *Overrides) validateFiles(f *fieldErrors) {
	if len(o.Project) > MaxProjectParts {
		f.addInvalid(FieldProject, "%d uploads exceed the limit of %d", len(o.Project), MaxProjectParts)
	}
	if len(o.Files) > MaxFiles {
		f.addInvalid(OverrideFiles, "%d files exceed the limit of %d; upload a source tree with project (gangd_project in a Nomad job)", len(o.Files), MaxFiles)
		return
	}
	for _, name := range slices.Sorted(maps.Keys(o.Files)) {
		parts := strings.Split(name, "/")
		if len(name) > maxPathBytes || !filePath.MatchString(name) || slices.Contains(parts, ".") || slices.Contains(parts, "..") {
			f.addInvalid(OverrideFiles, `%q must be a relative path without "." or "..", of at most %d letters, digits, spaces and ._+=,@-`, name, maxPathBytes)
			continue
		}
		for dir := path.Dir(name); dir != "."; dir = path.Dir(dir) {
			if _, isFile := o.Files[dir]; isFile {
				f.addInvalid(OverrideFiles, "%q is both a file and a directory", dir)
			}
		}
	}
}

// OverridePolicy is what a template lets gangs override. A nil policy allows nothing.
type OverridePolicy struct {
	Allow []string `json:"allow,omitempty"`
	// Tenants restricts overrides to these tenants. If empty, every tenant may use them.
	Tenants []string `json:"tenants,omitempty"`
	// Volumes are the host volumes that gangs may mount: NAME for reading, NAME:rw also for writing.
	Volumes []string `json:"volumes,omitempty"`
}

// Check returns a RefusedError if the policy forbids one of the tenant's overrides.
func (p *OverridePolicy) Check(tenant string, o *Overrides) error {
	for _, name := range o.Names() {
		if p == nil || !slices.Contains(p.Allow, name) {
			return forbiddenOverride(o.attributeFor(name), `an operator must add "`+name+`" to the template's allow_overrides`)
		}
		if len(p.Tenants) > 0 && !slices.Contains(p.Tenants, tenant) {
			return forbiddenOverride(o.attributeFor(name), "the template does not list tenant "+tenant+" in override_tenants")
		}
	}
	return p.CheckVolumes(o)
}

// Admit checks a submitted gang's overrides against the policy, and sets its Reuse and Profile. A gang with overrides
// must share no process or file with other gangs. It can therefore reuse its tenant's lanes only if resettable is
// true, which means that the keeper resets a lane between gangs.
func (p *OverridePolicy) Admit(s *Spec, resettable bool) error {
	if s.Overrides == nil {
		return nil
	}
	if err := p.Check(s.Tenant, s.Overrides); err != nil {
		return err
	}
	if s.Reuse == ReuseAny {
		return forbiddenOverride("reuse", "a gang that overrides its template cannot share its lanes with other tenants; remove reuse")
	}
	if resettable && s.Reuse != ReuseNever {
		s.Profile = s.Overrides.Profile()
	}
	s.Reuse = ReuseNever
	return nil
}

func forbiddenOverride(field, reason string) error {
	return &RefusedError{Code: RefusalForbiddenOverride, Field: field, Reason: "forbidden override: " + reason}
}
