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
		{name: gang.OverrideCommand, set: nameOf(&o.Command)},
		{name: gang.OverrideArgs, set: o.setArgs},
		{name: gang.OverrideEnv, set: stringMap(&o.Env, `{ NCCL_DEBUG = "INFO" }`)},
		{name: gang.FieldSecretEnv, set: stringMap((*map[string]string)(&o.SecretEnv), `{ HF_TOKEN = var.token }`)},
		{name: gang.OverrideFiles, set: o.setFiles},
		{name: gang.FieldWorkDir, set: nameOf(&o.WorkDir)},
		{name: gang.FieldJobspec, set: structured(&o.Jobspec, "that `gangd submit` derives from a Nomad job")},
		{name: gang.OverrideImage, set: nameOf(&o.Image)},
		{name: gang.FieldImageAuth, set: structured(&o.ImageAuth, `{ username = "ci", password = var.password }`)},
		{name: gang.OverrideCPU, set: numberBetween(&o.Resources.CPUMHz, 1, maxCount)},
		{name: "cores", set: numberBetween(&o.Resources.Cores, 1, maxCount)},
		{name: gang.OverrideMemory, set: memberMemory(&o.Resources.MemoryMiB)},
		{name: "memory_max", set: memberMemory(&o.MemoryMaxMiB)},
		{name: gang.OverrideProcesses, set: oneOf(&o.Processes, "gpu", "node")},
		{name: gang.OverrideConstraints, set: structured(&o.Constraints, `[{ attribute = "$${meta.rack}", operator = "=", value = "r1" }]`)},
		{name: gang.OverrideVolumes, set: structured(&o.Volumes, `[{ source = "datasets", destination = "/data", read_only = true }]`)},
		{name: gang.OverridePorts, set: structured(&o.Ports, `{ tensorboard = 6006 }`)},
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
