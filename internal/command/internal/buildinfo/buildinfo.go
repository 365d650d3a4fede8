// Package buildinfo holds the version of the gangd binary.
package buildinfo

import "fmt"

// Version and Commit identify the build. command.Main sets them.
var (
	Version = "dev"
	Commit  = ""
)

// String returns the text that "gangd version" prints.
func String() string {
	if Commit == "" {
		return "gangd " + Version
	}
	return fmt.Sprintf("gangd %s (%s)", Version, Commit)
}
