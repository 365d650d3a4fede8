package runfile

import (
	"cmp"
	"errors"
	"fmt"
	"maps"
	"path"
	"regexp"
	"slices"
	"strings"
	"unicode/utf8"

	"github.com/hashicorp/hcl/v2"
	"github.com/hashicorp/hcl/v2/hclsyntax"
	"github.com/hashicorp/hcl/v2/hclwrite"
	"github.com/zclconf/go-cty/cty"

	"github.com/gangd/gangd/internal/gang"
	"github.com/gangd/gangd/internal/nomad/taskconfig"
)

// passwordName is the gang file's variable for the registry's password.
const passwordName = "image_password"

// File is a gang file in HCL.
type File struct {
	// Source holds no secrets. It declares a variable for each.
	Source []byte
	// Assignments give those variables their values, as NAME=VALUE.
	Assignments []string
}

// Check returns an error if the options contradict each other, or if argv cannot be run as it is.
// The attributes' own rules are checked when the file is read.
func (o *Options) Check(argv []string) error {
	s, shapeErr := o.shape()
	switch {
	case len(argv) == 0:
		return errors.New("run takes a command, as in: gangd run -gpus 8 -- python train.py")
	case shapeErr != nil:
		return shapeErr
	case o.Terminal && o.IsArray():
		return errors.New("-t cannot be used with -array")
	case o.Terminal && *o.texts["processes"] != "node":
		return errors.New("-t cannot be used with -processes; start torchrun in the terminal")
	case isTorchrun(argv) && *o.texts["processes"] == "gpu" && s.gpus > 1:
		return errors.New("-processes gpu replaces torchrun, and both together would train a separate copy on each GPU; omit one of them")
	case isTorchrun(argv) && slices.Contains(argv, "--standalone") && s.gpusPerNode != 0 && s.gpus > s.gpusPerNode:
		return errors.New("torchrun --standalone cannot join several nodes; omit --standalone")
	case o.Project == "" && len(o.Include) > 0:
		return errors.New("-include cannot be used with -project=, which uploads nothing")
	case o.imageUser != "" && o.getenv(PasswordVariable) == "":
		return errors.New("-image-auth needs the password in " + PasswordVariable)
	}
	for _, name := range slices.Sorted(maps.Keys(o.secrets)) {
		if !hclsyntax.ValidIdentifier(name) {
			return errors.New("-secret-env takes only a variable's name, so that the value stays out of the process list; export the variable first")
		}
		if o.secrets[name] == "" {
			return fmt.Errorf("-secret-env: %s is not set here; export it first", name)
		}
	}
	for _, text := range slices.Concat(argv, slices.Collect(maps.Values(o.env))) {
		if !utf8.ValidString(text) || cty.NormalizeString(text) != text {
			return fmt.Errorf("%q would not arrive unchanged, because it is not normalized UTF-8; put it in a script", text)
		}
	}
	return nil
}

func isTorchrun(argv []string) bool { return path.Base(argv[0]) == "torchrun" }

// File returns the gang file that runs argv. Check must have accepted it.
func (o *Options) File(argv []string) File {
	var result File
	file := hclwrite.NewEmptyFile()
	declare := func(name, value string) hclwrite.Tokens {
		comment := fmt.Sprintf("# Export its value as GANGD_VAR_%s.\n", name)
		file.Body().AppendUnstructuredTokens(hclwrite.Tokens{{Type: hclsyntax.TokenComment, Bytes: []byte(comment)}})
		file.Body().AppendNewBlock("variable", []string{name})
		file.Body().AppendNewline()
		result.Assignments = append(result.Assignments, name+"="+value)
		return hclwrite.TokensForTraversal(hcl.Traversal{hcl.TraverseRoot{Name: "var"}, hcl.TraverseAttr{Name: name}})
	}

	block := hclwrite.NewBlock("gang", []string{cmp.Or(o.name, nameFor(argv))})
	if o.Terminal {
		argv = holdCommand()
	}
	o.writePlacement(block.Body())
	block.Body().AppendNewline()
	o.writeProgram(block.Body(), argv)
	o.writeSecrets(block.Body(), declare)
	block.Body().AppendNewline()
	block.Body().SetAttributeValue("retry_program", cty.False)
	if o.Terminal {
		block.Body().SetAttributeValue("end_with_member_0", cty.True)
	}
	if o.Checkpoint {
		block.Body().AppendNewBlock("checkpoint", nil)
	}

	file.Body().AppendBlock(block)
	result.Source = hclwrite.Format(file.Bytes())
	return result
}

// writePlacement writes the size, and every option that is only copied.
func (o *Options) writePlacement(body *hclwrite.Body) {
	s, _ := o.shape() // Check has reported the error
	body.SetAttributeValue("gpus", cty.NumberIntVal(int64(s.gpus)))
	if s.gpusPerNode != 0 {
		body.SetAttributeValue("gpus_per_node", cty.NumberIntVal(int64(s.gpusPerNode)))
	}
	setList(body, "nodes", s.nodeNames)
	for _, option := range textOptions {
		value := *o.texts[option.attribute]
		if option.attribute == "max_run" && o.Terminal {
			value = cmp.Or(value, TerminalTimeLimit)
		}
		if value != "" {
			body.SetAttributeValue(option.attribute, cty.StringVal(value))
		}
	}
	for _, attribute := range slices.Sorted(maps.Keys(o.counts)) {
		body.SetAttributeValue(attribute, cty.NumberIntVal(int64(*o.counts[attribute])))
	}
	setList(body, "after", o.after)
	setObject(body, "labels", o.labels)
}

func (o *Options) writeProgram(body *hclwrite.Body, argv []string) {
	if o.Project != "" {
		body.SetAttributeValue(gang.FieldProject, cty.StringVal(o.Project))
	}
	setList(body, gang.FieldInclude, o.Include)
	body.SetAttributeValue(gang.OverrideCommand, cty.StringVal(argv[0]))
	setList(body, gang.OverrideArgs, argv[1:])
	setObject(body, gang.OverrideEnv, o.env)

	// These two are set only where they matter, so that other commands also run on nodes that predate them.
	if s, _ := o.shape(); s.gpus > 1 && *o.texts["processes"] == "node" {
		body.SetAttributeValue("spawns_workers", cty.True)
	}
	texts := slices.Concat(argv, slices.Collect(maps.Values(o.env)), slices.Collect(maps.Values(o.secrets)))
	if slices.ContainsFunc(texts, taskconfig.HasRunVariable) {
		body.SetAttributeValue("expand_variables", cty.False)
	}

	var volumes []cty.Value
	for _, v := range o.volumes {
		volumes = append(volumes, cty.ObjectVal(map[string]cty.Value{
			"source":      cty.StringVal(v.Source),
			"destination": cty.StringVal(v.Destination),
			"read_only":   cty.BoolVal(v.ReadOnly),
		}))
	}
	if len(volumes) > 0 {
		body.SetAttributeValue(gang.OverrideVolumes, cty.TupleVal(volumes))
	}
}

// writeSecrets refers to variables. declare adds one to the file, and returns a reference to it.
func (o *Options) writeSecrets(body *hclwrite.Body, declare func(name, value string) hclwrite.Tokens) {
	var secrets []hclwrite.ObjectAttrTokens
	for _, name := range slices.Sorted(maps.Keys(o.secrets)) {
		secrets = append(secrets, hclwrite.ObjectAttrTokens{Name: hclwrite.TokensForIdentifier(name), Value: declare(name, o.secrets[name])})
	}
	if len(secrets) > 0 {
		body.SetAttributeRaw(gang.FieldSecretEnv, hclwrite.TokensForObject(secrets))
	}
	if o.imageUser != "" {
		body.SetAttributeRaw(gang.FieldImageAuth, hclwrite.TokensForObject([]hclwrite.ObjectAttrTokens{
			{Name: hclwrite.TokensForIdentifier("username"), Value: hclwrite.TokensForValue(cty.StringVal(o.imageUser))},
			{Name: hclwrite.TokensForIdentifier("password"), Value: declare(passwordName, o.getenv(PasswordVariable))},
		}))
	}
}

func setList(body *hclwrite.Body, attribute string, items []string) {
	var values []cty.Value
	for _, item := range items {
		values = append(values, cty.StringVal(item))
	}
	if len(values) > 0 {
		body.SetAttributeValue(attribute, cty.ListVal(values))
	}
}

func setObject(body *hclwrite.Body, attribute string, pairs map[string]string) {
	values := make(map[string]cty.Value)
	for key, value := range pairs {
		values[key] = cty.StringVal(value)
	}
	if len(values) > 0 {
		body.SetAttributeValue(attribute, cty.ObjectVal(values))
	}
}

var scriptPath = regexp.MustCompile(`^[\w./-]+\.(py|sh)$`)

// nameFor names a gang after its first script, as "train" for "torchrun train.py", or else after its program.
func nameFor(argv []string) string {
	program := argv[0]
	if i := slices.IndexFunc(argv, scriptPath.MatchString); i >= 0 {
		program = strings.TrimSuffix(argv[i], path.Ext(argv[i]))
	}
	return gang.NameFromJob(path.Base(program))
}
