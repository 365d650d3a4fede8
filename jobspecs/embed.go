// Package jobspecs embeds the reference runner's files, for `gangd dev`.
package jobspecs

import _ "embed"

// ReferenceTemplate is the Nomad job of the reference runner.
//
//go:embed ddim/ddim.nomad.hcl
var ReferenceTemplate string

// ExampleGang is a gang file that runs ReferenceTemplate on two nodes.
//
//go:embed ddim/sea.gang.hcl
var ExampleGang string
