package config

import "github.com/hashicorp/hcl/v2"

// DeclaresAuth reports whether a part of an agent's configuration has an auth block. It leaves
// errors in the file to LoadAgent.
func DeclaresAuth(path string) bool {
	src, err := readFile(path)
	if err != nil {
		return false
	}
	file, diags := parse(path, src)
	if diags.HasErrors() {
		return false
	}
	content, _, _ := file.Body.PartialContent(&hcl.BodySchema{Blocks: []hcl.BlockHeaderSchema{{Type: "auth"}}})
	return len(content.Blocks) > 0
}
