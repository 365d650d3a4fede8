// Package dev embeds the files of this Terraform module that `gangd dev` also uses.
package dev

import "embed"

// Files has the agents' configuration templates and the scripts that start and stop them.
//
//go:embed templates/*.tftpl videos.hcl access.sh agent.sh cluster.sh process.sh
var Files embed.FS
