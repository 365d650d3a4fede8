package config

import (
	"strings"

	"github.com/hashicorp/hcl/v2"

	"github.com/gangd/gangd/internal/config/removed"
)

// rejectRemoved reports the removed settings of the current block, and returns the body without them.
func (r *bodyReader) rejectRemoved(body hcl.Body) hcl.Body {
	if !r.checkRemoved {
		return body
	}
	for _, setting := range removed.In(strings.Join(r.path, ".")) {
		var schema hcl.BodySchema
		if setting.Block {
			schema.Blocks = []hcl.BlockHeaderSchema{{Type: setting.Name}}
		} else {
			schema.Attributes = []hcl.AttributeSchema{{Name: setting.Name}}
		}
		content, rest, diags := body.PartialContent(&schema)
		r.diags = append(r.diags, diags...)
		for _, attribute := range content.Attributes {
			r.diags = append(r.diags, newDiagnostic(setting.Name, attribute.NameRange, "Removed setting", setting.Message()))
		}
		for _, block := range content.Blocks {
			r.diags = append(r.diags, newDiagnostic(setting.Name, block.DefRange, "Removed setting", setting.Message()))
		}
		body = rest
	}
	return body
}
