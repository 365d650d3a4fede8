package runfile

import (
	"fmt"
	"maps"
	"slices"

	"github.com/hashicorp/hcl/v2"
	"github.com/hashicorp/hcl/v2/hclsyntax"
	"github.com/hashicorp/hcl/v2/hclwrite"
	"github.com/zclconf/go-cty/cty"
	ctyjson "github.com/zclconf/go-cty/cty/json"

	"github.com/gangd/gangd/internal/gang"
	"github.com/gangd/gangd/internal/gang/attrs"
)

// File is a gang file in HCL.
type File struct {
	// Source is the file's text. It holds no secrets, but declares a variable for each one.
	Source []byte
	// Assignments give those variables their values, as NAME=VALUE.
	Assignments []string
}

// File renders the gang as a gang file. Submitting that file is equivalent to submitting Request.
func (d Draft) File() File {
	w := fileWriter{file: hclwrite.NewEmptyFile(), attrsByName: attrs.ByName()}
	block := hclwrite.NewBlock("gang", []string{d.name})
	for i, section := range d.sections {
		if i > 0 {
			block.Body().AppendNewline()
		}
		w.writeAttributes(block.Body(), section)
	}
	w.file.Body().AppendBlock(block) // the block follows the variables that it uses
	return File{Source: hclwrite.Format(w.file.Bytes()), Assignments: w.assignments}
}

// fileWriter renders attributes, and declares a variable in file for each secret among them.
type fileWriter struct {
	file        *hclwrite.File
	attrsByName map[string]attrs.Attribute
	assignments []string
}

func (w *fileWriter) writeAttributes(body *hclwrite.Body, attributes object) {
	for _, a := range attributes {
		if w.attrsByName[a.name].Block != nil {
			w.writeAttributes(body.AppendNewBlock(a.name, nil).Body(), a.value.(object))
		} else {
			body.SetAttributeRaw(a.name, w.expression(a.value))
		}
	}
}

// expression returns the HCL for an attribute's value.
func (w *fileWriter) expression(value any) hclwrite.Tokens {
	switch value := value.(type) {
	case secret:
		return w.declare(value)
	case map[string]string:
		var members object
		for _, name := range slices.Sorted(maps.Keys(value)) {
			members.set(name, value[name])
		}
		return w.expression(members)
	case object:
		var members []hclwrite.ObjectAttrTokens
		for _, a := range value {
			members = append(members, hclwrite.ObjectAttrTokens{Name: objectKey(a.name), Value: w.expression(a.value)})
		}
		return hclwrite.TokensForObject(members)
	}
	var literal ctyjson.SimpleJSONValue
	_ = literal.UnmarshalJSON(gang.Encode(value)) // the JSON is valid
	return hclwrite.TokensForValue(literal.Value)
}

// objectKey returns the HCL for a key. It quotes "for", which would start a loop.
func objectKey(name string) hclwrite.Tokens {
	if name == "for" || !hclsyntax.ValidIdentifier(name) {
		return hclwrite.TokensForValue(cty.StringVal(name))
	}
	return hclwrite.TokensForIdentifier(name)
}

// declare adds a variable for a secret to the file, and returns a reference to it.
func (w *fileWriter) declare(s secret) hclwrite.Tokens {
	body := w.file.Body()
	comment := fmt.Sprintf("# Export its value as GANGD_VAR_%s.\n", s.variable)
	body.AppendUnstructuredTokens(hclwrite.Tokens{{Type: hclsyntax.TokenComment, Bytes: []byte(comment)}})
	body.AppendNewBlock("variable", []string{s.variable})
	body.AppendNewline()
	w.assignments = append(w.assignments, s.variable+"="+s.value)
	return hclwrite.TokensForTraversal(hcl.Traversal{hcl.TraverseRoot{Name: "var"}, hcl.TraverseAttr{Name: s.variable}})
}
