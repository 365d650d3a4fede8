package config

import (
	"bytes"
	"encoding/json"
	"errors"
	"fmt"
	"maps"
	"path"
	"regexp"
	"slices"

	"github.com/hashicorp/hcl/v2"
	"github.com/zclconf/go-cty/cty"
	"github.com/zclconf/go-cty/cty/convert"

	"github.com/gangd/gangd/internal/gang"
)

// maxMemberMiB is 64 TiB, which is more memory than a node has.
const maxMemberMiB = 64 << 20

// uploadID matches the ID of an uploaded file.
var uploadID = regexp.MustCompile(`^sha256:([0-9a-f]{64})$`)

// overrideReader reads the attributes with which a gang overrides its template.
type overrideReader struct {
	gang.Overrides
	// sources maps each name in files to an upload ID or a local path.
	sources map[string]string
}

func (o *overrideReader) attributes() []attribute {
	return []attribute{
		{name: gang.OverrideCommand, set: nameOf(&o.Command), def: "the template's",
			doc: "Replaces the template's command and arguments. It is a name in `PATH`, an absolute path, or an uploaded file such as " +
				"`./run.sh`, of up to 255 bytes; no shell is involved. Override: `command`."},
		{name: gang.OverrideArgs, set: o.setArgs, def: "the template's",
			doc: "Replaces the template's arguments, with up to 16 KiB. With `protocol = \"none\"`, they can refer to [run " +
				"variables](template.md#environment-variables), as in `$${MASTER_PORT}`. Override: `args`."},
		{name: gang.OverrideEnv, set: stringMap(&o.Env, `{ NCCL_DEBUG = "INFO" }`),
			doc: "Up to 16 KiB of variables that are merged into the template's environment, and stored unencrypted with the gang. They " +
				"cannot be `GANGD_*`, `NOMAD_*`, `CUDA_VISIBLE_DEVICES`, `NVIDIA_VISIBLE_DEVICES`, or the rank, world size and master " +
				"variables. Override: `env`."},
		{name: gang.FieldSecretEnv, set: stringMap((*map[string]string)(&o.SecretEnv), `{ HF_TOKEN = var.token }`),
			doc: "Like `env`, whose limit it shares, but gangd never shows the [secret](#secrets) values. A value cannot be empty. " +
				"Override: `env`."},
		{name: gang.OverrideFiles, set: o.setFiles,
			doc: "Up to 128 files of 64 MiB each, which every node gets in `$GANGD_FILES_DIR`: a list of paths relative to the gang " +
				"file, or an object that maps new names to paths or upload IDs. Directories are uploaded recursively, without hidden " +
				"entries and `__pycache__`, and cannot contain symbolic links. Override: `files`."},
		{name: gang.FieldWorkDir, set: nameOf(&o.WorkDir), def: "the image's `WORKDIR`, or `$GANGD_FILES_DIR` if the gang sets `command` or `args`",
			doc: "The ranks' working directory, absolute or relative to the task's directory, of up to 1 KiB. It cannot be set if the " +
				"template has a `launcher`. Override: `command`."},
		{name: gang.FieldJobspec, set: structured(&o.Jobspec, "that `gangd submit` derives from a Nomad job"),
			doc: "`gangd submit` derives this from a [Nomad job](#nomad-jobs). Do not write it yourself."},
		{name: gang.OverrideImage, set: nameOf(&o.Image), def: "the template's",
			doc: "A [container image](../guides/models.md#container-images) for the ranks, from a registry in the tenant's " +
				"`image_registries`. `command` then replaces its `ENTRYPOINT` and `CMD`, and `args` replaces its `CMD`. Override: " +
				"`image`."},
		{name: gang.FieldImageAuth, set: structured(&o.ImageAuth, `{ username = "ci", password = var.password }`), def: "anonymous access",
			doc: "The credentials for the image's registry, as `{ username = \"ci\", password = var.password }`. They are used for the " +
				"submission, and never stored. Override: `image`."},
		{name: gang.OverrideCPU, set: numberBetween(&o.Resources.CPUMHz, 1, maxCount), def: "the template's",
			doc: "The CPU of each member, in MHz. It replaces both `cpu` and `cores` of the template. Override: `cpu`."},
		{name: "cores", set: numberBetween(&o.Resources.Cores, 1, maxCount), def: "the template's",
			doc: "The number of CPU cores reserved for each member. It replaces both `cpu` and `cores` of the template. Override: `cpu`."},
		{name: gang.OverrideMemory, set: memberMemory(&o.Resources.MemoryMiB), def: "the template's",
			doc: "The memory of each member. It replaces both `memory` and `memory_max` of the template. Override: `memory`."},
		{name: "memory_max", set: memberMemory(&o.MemoryMaxMiB),
			doc: "The hard memory limit of each member, if Nomad's memory oversubscription is enabled. Override: `memory`."},
		{name: gang.OverrideProcesses, set: oneOf(&o.Processes, "gpu", "node"), def: "the template's",
			doc: "Runs the command once per GPU, or once per member. The template needs `protocol = \"none\"`. Override: `processes`."},
		{name: gang.OverrideConstraints, set: structured(&o.Constraints, `[{ attribute = "$${meta.rack}", operator = "=", value = "r1" }]`),
			doc: "Up to 16 node constraints, of 4 KiB in total, in addition to the template's: `[{ attribute = \"$${meta.rack}\", operator " +
				"= \"=\", value = \"r1\" }]`. All of Nomad's operators work except `distinct_property`. Override: `constraints`."},
		{name: gang.OverrideVolumes, set: structured(&o.Volumes, `[{ source = "datasets", destination = "/data", read_only = true }]`),
			doc: "Up to 16 host volumes from the template's `allow_volumes`: `[{ source = \"datasets\", destination = \"/data\", read_only = " +
				"true }]`. Ranks find each at `/run/gangd-volumes/SOURCE`. Another `destination` needs an image, and must be absolute " +
				"and outside `/proc`, `/sys` and `/dev`. Override: `volumes`."},
		{name: gang.OverridePorts, set: structured(&o.Ports, `{ tensorboard = 6006 }`),
			doc: "Up to 16 ports to reserve on each member's node, such as `{ tensorboard = 0 }`: a number from 1024, or 0 for a free " +
				"port, which ranks find in `GANGD_PORT_label`. Prefer 0, because the scheduler does not know about ports, and a gang " +
				"fails after finding a fixed one taken five times in a row. Override: `ports`."},
	}
}

// result is nil if the gang overrides nothing.
func (o *overrideReader) result() *gang.Overrides {
	if len(o.Names()) == 0 {
		return nil
	}
	return new(o.Overrides)
}

// memberMemory never reads 0, which would mean that the attribute is not set.
func memberMemory(intoMiB *int) func(cty.Value) error {
	return func(v cty.Value) error {
		err := sizeUpTo(intoMiB, maxMemberMiB)(v)
		*intoMiB = max(*intoMiB, 1)
		return err
	}
}

// structured reads a value by its JSON field names. Its error quotes nothing, because the value may be secret.
func structured(into any, example string) func(cty.Value) error {
	return func(v cty.Value) error {
		var encoded bytes.Buffer
		if err := writeJSON(&encoded, v, 0); err != nil {
			return err
		}
		decoder := json.NewDecoder(&encoded)
		decoder.DisallowUnknownFields()
		if decoder.Decode(into) != nil {
			return fmt.Errorf("must have the form %s", example)
		}
		return nil
	}
}

// scalar converts a string, number or boolean to a string, as Nomad does for args and env.
func scalar(v cty.Value) (string, error) {
	if !v.IsNull() && v.Type() == cty.Number {
		var b bytes.Buffer
		err := writeNumber(&b, v.AsBigFloat())
		return b.String(), err
	}
	s, err := convert.Convert(v, cty.String)
	if err != nil || s.IsNull() {
		return "", errors.New("must be a string")
	}
	return s.AsString(), nil
}

func (o *overrideReader) setArgs(v cty.Value) error {
	invalid := errors.New(`must be a list of strings, such as ["train.py", "--epochs", "3"]`)
	if v.IsNull() || !v.Type().IsTupleType() {
		return invalid
	}
	o.Args = []string{}
	for _, element := range v.AsValueSlice() {
		arg, err := scalar(element)
		if err != nil {
			return invalid
		}
		o.Args = append(o.Args, arg)
	}
	return nil
}

func (o *overrideReader) setFiles(v cty.Value) error {
	sources, err := fileSources(v)
	if err != nil {
		return err
	}
	o.sources, o.Files = sources, make(map[string]gang.Artifact)
	for _, name := range slices.Sorted(maps.Keys(sources)) {
		id := uploadID.FindStringSubmatch(sources[name])
		if id == nil {
			return fmt.Errorf("must map %q to an ID from POST /v1/uploads; only `gangd submit` reads local paths", name)
		}
		o.Files[name] = gang.Artifact{SHA256: id[1]}
	}
	return nil
}

// fileSources reads a map from names to sources, or a list of paths that keep their names.
func fileSources(v cty.Value) (map[string]string, error) {
	sources := make(map[string]string)
	var paths []string
	if texts(&paths)(v) == nil && !slices.Contains(paths, "") {
		for _, p := range paths {
			sources[path.Clean(p)] = p
		}
		return sources, nil
	}
	return sources, entries(`{ "train.py" = "src/train.py" }, or a list of paths`, func(name string, value cty.Value) error {
		var source string
		err := nameOf(&source)(value)
		sources[name] = source
		return err
	})(v)
}

// FileResolver returns the upload IDs of a local file, or of the files in a local directory, keyed by
// the names that they get in the gang.
type FileResolver func(name, localPath string) (map[string]string, error)

// ResolveFiles returns a gang file with the local paths in its files attributes replaced by upload
// IDs. Line numbers are preserved. Other faults of the file are left for ParseGangs to report.
func ResolveFiles(filename string, src []byte, resolve FileResolver) ([]byte, error) {
	read := readGangs
	if IsJSON(src) {
		read = readGangsJSON
	}
	r, err := read(filename, src)
	if err != nil {
		return nil, err
	}
	src = r.sources[filename].Bytes // ranges refer to the normalized text
	for _, g := range slices.Backward(r.gangs) {
		if len(g.files) == 0 {
			continue
		}
		at := g.at[gang.OverrideFiles]
		ids, err := resolveSources(g.files, resolve)
		if err != nil {
			return nil, unreadable(hcl.Diagnostics{fault(gang.OverrideFiles, at, "Invalid files", err.Error()+".")}, r.sources)
		}
		// A JSON object is also an HCL expression.
		padding := bytes.Repeat([]byte("\n"), at.End.Line-at.Start.Line)
		src = slices.Concat(src[:at.Start.Byte], []byte("{"), padding, gang.Encode(ids)[1:], src[at.End.Byte:])
	}
	return src, nil
}

func resolveSources(sources map[string]string, resolve FileResolver) (map[string]string, error) {
	ids := make(map[string]string)
	check := gang.Overrides{Files: make(map[string]gang.Artifact)}
	for _, name := range slices.Sorted(maps.Keys(sources)) {
		found := map[string]string{name: sources[name]}
		if !uploadID.MatchString(sources[name]) {
			var err error
			if found, err = resolve(name, sources[name]); err != nil {
				return nil, err
			}
		}
		for name, id := range found {
			if other, taken := ids[name]; taken && other != id {
				return nil, fmt.Errorf("two different files are named %q", name)
			}
			ids[name], check.Files[name] = id, gang.Artifact{}
		}
	}
	return ids, check.Validate()
}
