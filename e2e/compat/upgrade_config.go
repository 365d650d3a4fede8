package compat

import (
	"strings"

	"github.com/hashicorp/hcl/v2"
	"github.com/hashicorp/hcl/v2/hclwrite"
)

// UpgradeConfig edits a release's configuration file as the upgrade steps tell operators to.
// It moves videos.webhooks to the top level, and deletes the other removed settings.
func UpgradeConfig(text string) (string, error) {
	file, diagnostics := hclwrite.ParseConfig([]byte(text), "config.hcl", hcl.InitialPos)
	if diagnostics.HasErrors() {
		return "", diagnostics
	}
	top := file.Body()
	for _, videos := range blocksOfType(top, "videos") {
		for _, webhooks := range blocksOfType(videos.Body(), "webhooks") {
			videos.Body().RemoveBlock(webhooks)
			top.AppendBlock(webhooks)
		}
	}
	for _, setting := range removedSettings {
		deleteSetting(top, setting)
	}
	return string(file.Bytes()), nil
}

// deleteSetting deletes every attribute or block at a dotted path.
func deleteSetting(body *hclwrite.Body, path string) {
	name, rest, nested := strings.Cut(path, ".")
	if !nested {
		body.RemoveAttribute(name)
	}
	for _, block := range blocksOfType(body, name) {
		if nested {
			deleteSetting(block.Body(), rest)
		} else {
			body.RemoveBlock(block)
		}
	}
}

func blocksOfType(body *hclwrite.Body, name string) []*hclwrite.Block {
	var blocks []*hclwrite.Block
	for _, block := range body.Blocks() {
		if block.Type() == name {
			blocks = append(blocks, block)
		}
	}
	return blocks
}
