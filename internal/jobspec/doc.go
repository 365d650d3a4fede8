// Package jobspec translates an ordinary Nomad batch job into a gang file.
//
// It reads the JSON that `nomad job run -output` prints. Each field that the translation
// understands is removed from the job, and whatever remains is refused. A feature of a later
// Nomad is therefore never dropped silently.
package jobspec
