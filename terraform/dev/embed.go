// Package dev embeds the files of this Terraform module that `gangd dev` also uses.
package dev

import "embed"

// Files has the agents' configuration templates and the teardown scripts.
//
//go:embed templates/*.tftpl videos.hcl cluster.sh process.sh
var Files embed.FS
