// Package jobspecs embeds the development cluster's templates, for `gangd dev`.
package jobspecs

import "embed"

// ReferenceTemplate is the Nomad job of the reference runner.
//
//go:embed ddim/ddim.nomad.hcl
var ReferenceTemplate string

// CustomTemplate is the Nomad job that runs tenants' own commands.
//
//go:embed custom/custom.nomad.hcl
var CustomTemplate string

// JobspecTemplate is the Nomad job that runs translated jobspecs.
//
//go:embed jobspec/jobspec.nomad.hcl
var JobspecTemplate string

// ExampleGang is a gang file that runs ReferenceTemplate on two nodes.
//
//go:embed ddim/sea.gang.hcl
var ExampleGang string

// Moderation holds the files of the Nomad job that runs the moderation classifier.
//
//go:embed moderation/*.py moderation/*.hcl moderation/*.toml moderation/*.txt
var Moderation embed.FS
