package gang

import "fmt"

// SetCheckpointAttribute returns the advice to give an attribute of the checkpoint block a value. A running gang does
// not know how it was submitted, so the advice covers gang files, Nomad jobs and "gangd run".
func SetCheckpointAttribute(name, value string) string {
	return fmt.Sprintf("set %s = %q in the checkpoint block (gangd_checkpoint_%[1]s in a Nomad job; for gangd run, submit the file that -print writes)", name, value)
}
