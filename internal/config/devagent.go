package config

import (
	"maps"
	"path/filepath"
	"slices"

	"github.com/hashicorp/hcl/v2"
	"github.com/hashicorp/hcl/v2/hclsyntax"
	"github.com/zclconf/go-cty/cty"
)

// LoadDevAgent is LoadAgent for `gangd dev`, whose first file is generated. Each file may have a videos and a
// webhooks block, which override those of earlier files. The paths in a videos block are relative to its file.
func LoadDevAgent(paths ...string) (*Agent, error) { return loadAgent(paths, mergeDevFiles) }

// mergeDevFiles merges the files' syntax trees, so that it needs no knowledge of most settings, and errors keep their
// positions. A second block in one file remains a duplicate.
func mergeDevFiles(files []*hcl.File) hcl.Body {
	overridden := new(hclsyntax.Body)
	bodies := []hcl.Body{overridden}
	var videos, webhooks []*hclsyntax.Block
	for _, file := range files {
		body := *file.Body.(*hclsyntax.Body)
		videos = append(videos, takeFirst(&body, "videos")...)
		webhooks = append(webhooks, takeFirst(&body, "webhooks")...)
		bodies = append(bodies, &body)
	}
	if len(videos) > 0 {
		preferUserModels(videos[0].Body, videos[1:])
		for _, block := range videos[1:] {
			resolvePaths(block.Body)
		}
		overridden.Blocks = append(overridden.Blocks, overrideAll(videos))
	}
	if len(webhooks) > 0 {
		overridden.Blocks = append(overridden.Blocks, overrideAll(webhooks))
	}
	return hcl.MergeBodies(bodies)
}

// takeFirst removes the first block of a kind from a body. It returns a slice with that block, or nil.
func takeFirst(body *hclsyntax.Body, kind string) []*hclsyntax.Block {
	i := slices.IndexFunc(body.Blocks, isBlock(kind))
	if i < 0 {
		return nil
	}
	taken := body.Blocks[i : i+1]
	body.Blocks = slices.Delete(slices.Clone(body.Blocks), i, i+1)
	return taken
}

func overrideAll(blocks []*hclsyntax.Block) *hclsyntax.Block {
	merged := blocks[0]
	for _, block := range blocks[1:] {
		merged = override(merged, block)
	}
	return merged
}

func isBlock(kind string, labels ...string) func(*hclsyntax.Block) bool {
	return func(b *hclsyntax.Block) bool { return b.Type == kind && slices.Equal(b.Labels, labels) }
}

// override returns base with the settings of overriding applied. Those replace the attributes and labeled blocks of
// base, except that object values and unlabeled blocks are merged.
func override(base, overriding *hclsyntax.Block) *hclsyntax.Block {
	body := *overriding.Body
	body.Attributes = maps.Clone(base.Body.Attributes)
	body.Blocks = nil
	for name, a := range overriding.Body.Attributes {
		object := objectOf(a)
		before := objectOf(body.Attributes[name])
		if object != nil && before != nil {
			object.Items = slices.Concat(before.Items, object.Items) // if a key repeats, the last one wins
		}
		body.Attributes[name] = a
	}
	added := slices.Clone(overriding.Body.Blocks)
	for _, b := range base.Body.Blocks {
		if i := slices.IndexFunc(added, isBlock(b.Type, b.Labels...)); i < 0 {
			body.Blocks = append(body.Blocks, b)
		} else if len(b.Labels) == 0 {
			added[i] = override(b, added[i])
		}
	}
	body.Blocks = append(body.Blocks, added...)
	merged := *overriding
	merged.Body = &body
	return &merged
}

// objectOf returns the attribute's object expression. It returns nil if the attribute is nil or its value is not an object.
func objectOf(a *hclsyntax.Attribute) *hclsyntax.ObjectConsExpr {
	if a == nil {
		return nil
	}
	object, _ := a.Expr.(*hclsyntax.ObjectConsExpr)
	return object
}

// preferUserModels changes the built-in videos block: it makes the user's first model the default, and drops the
// aliases that have the name of one of the user's models.
func preferUserModels(builtIn *hclsyntax.Body, added []*hclsyntax.Block) {
	var names []string
	for _, videos := range added {
		for _, b := range videos.Body.Blocks {
			if b.Type == "model" && len(b.Labels) == 1 {
				names = append(names, b.Labels[0])
			}
		}
	}
	if a := builtIn.Attributes["default"]; a != nil && len(names) > 0 {
		setString(a, names[0])
	}
	if aliases := objectOf(builtIn.Attributes["aliases"]); aliases != nil {
		aliases.Items = slices.DeleteFunc(aliases.Items, func(item hclsyntax.ObjectConsItem) bool {
			return slices.Contains(names, hcl.ExprAsKeyword(item.KeyExpr))
		})
	}
}

// resolvePaths makes a videos block's paths relative to its file: the agent of `gangd dev` runs in
// a temporary directory.
func resolvePaths(videos *hclsyntax.Body) {
	paths := []*hclsyntax.Attribute{videos.Attributes["moderation"]}
	if i := slices.IndexFunc(videos.Blocks, isBlock("classifier")); i >= 0 {
		paths = append(paths, videos.Blocks[i].Body.Attributes["token_file"])
	}
	for _, a := range paths {
		if a == nil {
			continue
		}
		var path string
		value, diags := a.Expr.Value(nil)
		if diags.HasErrors() {
			continue
		}
		err := nonEmptyText(&path)(plainValue(value))
		if err == nil && !filepath.IsAbs(path) {
			setString(a, filepath.Join(filepath.Dir(a.SrcRange.Filename), path))
		}
	}
}

func setString(a *hclsyntax.Attribute, value string) {
	a.Expr = &hclsyntax.LiteralValueExpr{Val: cty.StringVal(value), SrcRange: a.Expr.Range()}
}
